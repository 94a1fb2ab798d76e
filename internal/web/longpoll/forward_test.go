package longpoll

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/web/pipe"
)

// testCluster has one logged-in transport on the server owner, to which the server entry forwards.
type testCluster struct {
	owner, entry *Server
	id           string
	router       *pipe.Conn // the router's end of the transport
	// link carries a request from entry to owner. Tests replace it to inject faults.
	link func(request []byte) ([]byte, error)
}

type testMember struct {
	cluster *testCluster
	tag     NodeTag
}

func (m testMember) LocalTag() NodeTag { return m.tag }

func (m testMember) Call(_ NodeTag, request []byte) ([]byte, error) { return m.cluster.link(request) }

// withCluster runs a test in virtual time, after the client has received one message: WELCOME. In
// the end, it checks that nothing is still charged to a pool.
func withCluster(t *testing.T, test func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		c := new(testCluster)
		c.owner = newServer(Config{Dial: f.dial, MaxBodyBytes: 1 << 20, Cluster: testMember{c, NodeTag{1}}})
		c.entry = newServer(Config{
			MaxBodyBytes:         1 << 20,
			TransportBudgetBytes: 12 * transportOverheadBytes,
			Cluster:              testMember{c, NodeTag{2}},
		})
		c.link = c.owner.ServeForwarded
		defer c.owner.Close()

		var opened offer
		json.Unmarshal(post(c.owner, home, "open", `{"protocols":["wamp.2.json.batched"]}`).Body.Bytes(), &opened)
		c.id = opened.Transport
		c.router = pipe.New(f.conn(0), nil)
		c.router.Write(nil, []byte(`[2,1,{"realm":"acme"}]`))
		want(t, c.post("receive", ""), http.StatusOK)

		test(t, c)

		c.owner.Close()
		<-time.After(2 * ForwardTimeout)
		for _, s := range []*Server{c.owner, c.entry} {
			for _, p := range append(s.Pools(), s.cfg.BodyReader.MemoryPool()) {
				if label, _ := p.RefusalCount(); p.Used() != 0 {
					t.Errorf("%d of %s are still charged after the transport has ended", p.Used(), label)
				}
			}
		}
	})
}

func (c *testCluster) post(path, body string) *httptest.ResponseRecorder {
	return post(c.entry, home, c.id+"/"+path, body)
}

// postWithin sends a request whose client leaves after a timeout.
func (c *testCluster) postWithin(timeout time.Duration, s *Server, path, body string) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	w := httptest.NewRecorder()
	s.ServeHTTP(w,
		httptest.NewRequestWithContext(ctx, http.MethodPost, PathPrefix+c.id+"/"+path, strings.NewReader(body)))
	return w
}

// messagesOf returns the messages of a response, or none if an HTTP client would report an error.
func messagesOf(w *httptest.ResponseRecorder) []string {
	if w.Code != http.StatusOK || w.Header().Get("Content-Length") != strconv.Itoa(w.Body.Len()) {
		return nil
	}
	return strings.Split(strings.TrimSuffix(w.Body.String(), "\x1e"), "\x1e")
}

// faults makes the seeded decisions of a test.
type faults struct {
	mu     sync.Mutex
	random *rand.Rand
}

func (f *faults) intN(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.random.IntN(n)
}

func (f *faults) duration(limit time.Duration) time.Duration {
	return time.Duration(f.intN(int(limit/time.Microsecond))) * time.Microsecond
}

// disturb returns a link that drops, repeats and delays requests, and drops and delays replies.
func (f *faults) disturb(link func([]byte) ([]byte, error)) func([]byte) ([]byte, error) {
	errDropped := errors.New("dropped")
	return func(request []byte) ([]byte, error) {
		<-time.After(f.duration(100 * time.Millisecond))
		if f.intN(4) == 0 {
			time.AfterFunc(f.duration(2*time.Second), func() { link(request) })
		}
		if f.intN(8) == 0 {
			return nil, errDropped
		}

		reply, err := link(request)
		<-time.After(f.duration(100 * time.Millisecond))
		if f.intN(8) == 0 {
			return nil, errDropped
		}
		return reply, err
	}
}

// The router echoes each message, so a fault in either direction shows in the client's messages.
func TestNumberedMessagesSurviveFaults(t *testing.T) {
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *testCluster) { echoUnderFaults(t, c, seed) })
		})
	}
}

func echoUnderFaults(t *testing.T, c *testCluster, seed uint64) {
	f := &faults{random: rand.New(rand.NewPCG(seed, 0))}
	c.link = f.disturb(c.link)
	deadline := time.Now().Add(10 * time.Minute)
	request := func(path string, at int, body string) *httptest.ResponseRecorder {
		<-time.After(f.duration(20 * time.Millisecond))
		s := []*Server{c.owner, c.entry, c.entry, c.entry}[f.intN(4)]
		return c.postWithin(f.duration(2*time.Second), s, fmt.Sprint(path, "?at=", at), body)
	}

	sent := make([]string, 60)
	for i := range sent {
		sent[i] = fmt.Sprint(i, strings.Repeat("x", f.intN(maxInlineBytes)))
	}
	sent[f.intN(len(sent))] += strings.Repeat("large", chunkBytes/4)

	go func() {
		for {
			if _, err := c.router.NextMessageSize(); err != nil {
				return
			}
			m, _ := c.router.ReadMessage()
			c.router.Write(nil, m)
		}
	}()

	var sender sync.WaitGroup
	sender.Go(func() {
		for at := 0; at < len(sent) && time.Now().Before(deadline); {
			end := min(at+1+f.intN(4), len(sent))
			if request("send", at, strings.Join(sent[at:end], "\x1e")+"\x1e").Code == http.StatusNoContent {
				at = end
			}
		}
	})

	var received []string
	for len(received) < len(sent) && time.Now().Before(deadline) {
		received = append(received, messagesOf(request("receive", 1+len(received), ""))...)
	}
	sender.Wait()

	if !slices.Equal(received, sent) {
		t.Errorf("received %.3q, want the %d sent messages once and in order", received, len(sent))
	}
}

func TestInvalidNumbersAreRefused(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		want(t, c.post("send?at=1", "[1]\x1e"), http.StatusConflict)
		want(t, c.post("receive?at=0", ""), http.StatusConflict)
		want(t, c.post("receive?at=2", ""), http.StatusConflict)
		want(t, c.post("receive?at=-1", ""), http.StatusBadRequest)
		want(t, c.post("receive?at=1", ""), http.StatusNoContent)
	})
}

func TestForwardedReceiveEndsWithItsClient(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		start := time.Now()
		c.postWithin(time.Second, c.entry, "receive", "")
		if waited := time.Since(start); waited != time.Second {
			t.Errorf("the request ended after %v, but its client left after 1s", waited)
		}

		c.router.Write(nil, []byte("[1]"))
		if got := messagesOf(c.post("receive", "")); !slices.Equal(got, []string{"[1]"}) {
			t.Errorf("the next receive got %q, want the message that followed the aborted one", got)
		}
	})
}

func TestAbandonedTransportEndsEarly(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.postWithin(time.Second, c.entry, "receive?at=1", "")
		<-time.After(abandonedTimeout + time.Second)
		want(t, c.post("receive?at=1", ""), http.StatusNotFound)
	})
}

func TestLingeringCloseEndsTransportLater(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		want(t, c.post("close?linger=1", ""), http.StatusNoContent)
		closedAt := time.Now()

		want(t, c.post("receive?at=1", ""), http.StatusNotFound)
		if elapsed := time.Since(closedAt); elapsed != lingerTimeout {
			t.Errorf("the transport ended after %v, want %v", elapsed, lingerTimeout)
		}
	})
}

func TestMayDeliverUntilTheLastMessageIsFetched(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		if !c.owner.MayDeliver(time.Second) {
			t.Error("MayDeliver is false before the transport has read its connection to the end")
		}

		c.router.Write(nil, []byte("[1]"))
		c.router.Close()
		synctest.Wait()
		if !c.owner.MayDeliver(time.Second) {
			t.Error("MayDeliver is false although a message is queued")
		}

		want(t, c.post("receive", ""), http.StatusOK)
		if c.owner.MayDeliver(time.Second) {
			t.Error("MayDeliver is true after the client has fetched the last message")
		}
	})
}

func TestLostUnnumberedResponseEndsTransport(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.router.Write(nil, []byte("[1]"))
		c.link = func(request []byte) ([]byte, error) {
			c.link = c.owner.ServeForwarded
			c.link(request)
			return nil, errors.New("dropped")
		}

		want(t, c.post("receive", ""), http.StatusNotFound)
		want(t, c.post("receive", ""), http.StatusNotFound)
	})
}

func TestStatusWithoutTheTransportsNode(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.link = func([]byte) ([]byte, error) { return nil, ErrNodeLost }
		want(t, c.post("receive?at=1", ""), http.StatusNotFound)
		want(t, c.post("close", ""), http.StatusNoContent)

		c.link = func([]byte) ([]byte, error) { return nil, ErrNotReady }
		want(t, c.post("receive?at=1", ""), http.StatusServiceUnavailable)
	})
}

func TestForwardedRequestsAreLimited(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.link = func([]byte) ([]byte, error) {
			<-time.After(ForwardTimeout)
			return nil, ErrNodeLost
		}
		for range 20 {
			go c.post("receive", "")
		}
		synctest.Wait()

		if w := c.post("receive", ""); !strings.Contains(w.Body.String(), forwardingLabel) {
			t.Errorf("a request beyond the limit got %d %q, want a refusal that names the limit", w.Code, w.Body)
		}
	})
}

func TestPendingReceivesLeaveCapacityForForwardedSends(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.link = func(encoded []byte) ([]byte, error) {
			if q, _ := decodeRequest(encoded); q.op == opReceive {
				<-time.After(pollTimeout)
			}
			return reply{status: http.StatusNoContent}.encode(), nil
		}

		go c.post("receive", "")
		synctest.Wait()
		for range 20 {
			go post(c.entry, home, newTransportID(NodeTag{1})+"/receive", "")
			synctest.Wait()
		}
		want(t, post(c.entry, home, newTransportID(NodeTag{1})+"/receive", ""), http.StatusServiceUnavailable)

		want(t, c.post("send", "[1]\x1e"), http.StatusNoContent)
	})
}

func TestForwardingReservesConnectionsForOpenTransports(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		var reserved atomic.Int32
		c.entry.cfg.ReserveForForwarding = func(*http.Request) func() {
			reserved.Add(1)
			return func() { reserved.Add(-1) }
		}
		expect := func(want int32, when string) {
			t.Helper()
			synctest.Wait()
			if got := reserved.Load(); got != want {
				t.Errorf("%d reservations are held %s, want %d", got, when, want)
			}
		}

		for _, verb := range []string{"/receive", "/close"} {
			post(c.entry, home, newTransportID(NodeTag{1})+verb, "")
			expect(0, "after a request with an invented ID")
		}

		go c.post("receive", "")
		expect(1, "during the first receive")
		<-time.After(pollTimeout + forwardingIdleTimeout - time.Second)
		expect(1, "between two requests")
		c.post("receive", "")
		expect(1, "after the second receive")
		<-time.After(forwardingIdleTimeout)
		expect(0, "after the client has gone to another node")

		c.post("receive", "")
		c.post("close", "")
		expect(0, "after the close")
	})
}

func TestForwardingKeepsTheListener(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		c.entry.cfg.ListenerName = func(*http.Request) string { return "other" }
		want(t, c.post("receive", ""), http.StatusNotFound)
	})
}

func TestBatchesFollowTheSpeedOfTheLine(t *testing.T) {
	withCluster(t, func(t *testing.T, c *testCluster) {
		for range 500 {
			c.router.Write(nil, bytes.Repeat([]byte("x"), 1<<10))
		}
		synctest.Wait()

		var counts []int
		at := 1
		for _, transferTime := range []time.Duration{0, 4 * time.Second, 20 * time.Second, 0} {
			count := len(messagesOf(c.post(fmt.Sprint("receive?at=", at), "")))
			counts = append(counts, count)
			at += count
			<-time.After(transferTime)
		}

		if want := []int{16, 64, 32, 16}; !slices.Equal(counts, want) {
			t.Errorf("the batches have %v KiB, want %v", counts, want)
		}
	})
}

// FuzzForwarded checks that every request and reply that decodes survives another encoding.
func FuzzForwarded(f *testing.F) {
	f.Add((&request{op: opSend, transportID: "id", isNumbered: true, position: 300, body: []byte("[1]")}).encode())
	f.Add(reply{status: http.StatusOK, size: 9, contentType: "text/plain", body: []byte("[1]")}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		nodeTagOf(string(b))

		if q, err := decodeRequest(b); err == nil {
			if again, err := decodeRequest(q.encode()); !reflect.DeepEqual(q, again) {
				t.Errorf("the request %+v became %+v (error %v)", q, again, err)
			}
		}
		if r, err := decodeReply(b); err == nil {
			if again, err := decodeReply(r.encode()); !reflect.DeepEqual(r, again) {
				t.Errorf("the reply %+v became %+v (error %v)", r, again, err)
			}
		}
	})
}
