package longpoll

import (
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/intake"
	"kleeblatt/internal/web/pool"
)

// far is a fake router. It holds the router's end of each connection that the Server dials,
// completes the handshake, and sends only the messages that the test specifies.
type far struct {
	mu    sync.Mutex
	conns []net.Conn
}

func (f *far) dial(*http.Request) (net.Conn, error) {
	seq, theirs := net.Pipe()
	f.mu.Lock()
	f.conns = append(f.conns, theirs) // in dial order
	f.mu.Unlock()
	go func() {
		var hello [4]byte
		if _, err := io.ReadFull(theirs, hello[:]); err == nil {
			theirs.Write(hello[:])
		}
	}()
	return seq, nil
}

func (f *far) conn(i int) net.Conn {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.conns[i]
}

func (f *far) sendMessage(t *testing.T, i int, m string) {
	t.Helper()
	c := f.conn(i)
	if _, err := c.Write(append([]byte{0, 0, byte(len(m) >> 8), byte(len(m))}, m...)); err != nil {
		t.Fatal(err)
	}
}

// memoryBytes is the size of the memory pool in tests.
const memoryBytes = 4 << 20

func newServer(cfg Config) *Server {
	cfg.BodyReader = intake.New(pool.New(memoryBytes, pool.FullError{Label: "http_memory"}))
	cfg.ClientNetwork = func(r *http.Request) netip.Prefix {
		return netip.PrefixFrom(netip.MustParseAddrPort(r.RemoteAddr).Addr(), 32)
	}
	return New(cfg)
}

// login opens a transport for a user, and returns it with the response to the login.
func (f *far) login(t *testing.T, s *Server, user string) (id, response string) {
	t.Helper()
	id = open(t, s, home)
	f.sendMessage(t, len(f.conns)-1, `[2,1,{"realm":"acme","authmethod":"ticket","authid":"`+user+`"}]`)
	return id, post(s, home, id+"/receive", "").Body.String()
}

// post sends a POST request from the given remote address.
func post(s *Server, addressKey, path, body string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, PathPrefix+path, strings.NewReader(body))
	r.RemoteAddr = addressKey
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

const home, away = "127.0.0.1:9", "192.0.2.7:9"

func open(t *testing.T, s *Server, addressKey string) string {
	t.Helper()
	w := post(s, addressKey, "open", `{"protocols":["wamp.2.json"]}`)
	_, id, ok := strings.Cut(w.Body.String(), `"transport":"`)
	if w.Code != http.StatusOK || !ok {
		t.Fatalf("opening a transport returned %d %q, want 200 with its ID", w.Code, w.Body)
	}
	id, _, _ = strings.Cut(id, `"`)
	return id
}

func want(t *testing.T, w *httptest.ResponseRecorder, status int) {
	t.Helper()
	if w.Code != status {
		t.Errorf("status %d %q, want %d", w.Code, w.Body, status)
	}
}

// A receive without messages ends at the poll timeout, and later receives get the messages that
// have arrived since.
func TestLPL06ReceiveTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 1 << 20})
		id := open(t, s, home)
		before := time.Now()
		want(t, post(s, home, id+"/receive", ""), http.StatusNoContent)
		if d := time.Since(before); d != pollTimeout {
			t.Errorf("the request was held for %v, want the poll timeout", d)
		}
		f.sendMessage(t, 0, `[1]`)
		f.sendMessage(t, 0, `[2]`)
		for _, m := range []string{`[1]`, `[2]`} {
			if w := post(s, home, id+"/receive?x=1", ""); w.Body.String() != m {
				t.Errorf("got %q, want %s", w.Body, m)
			}
		}
		// The last message is delivered before the close is reported.
		f.sendMessage(t, 0, `[6]`)
		f.conn(0).Close()
		if w := post(s, home, id+"/receive", ""); w.Body.String() != `[6]` {
			t.Errorf("got %q, want [6]", w.Body)
		}
		want(t, post(s, home, id+"/receive", ""), http.StatusNotFound)
		s.Close()
	})
}

// A transport expires when its client stops polling, and stays open while it polls.
func TestLPL06LostClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 1 << 20})
		lost := open(t, s, home)
		there := open(t, s, home)
		for range 10 {
			want(t, post(s, home, there+"/receive", ""), http.StatusNoContent)
		}
		want(t, post(s, home, lost+"/receive", ""), http.StatusNotFound)
		if _, err := f.conn(0).Read(make([]byte, 1)); err == nil {
			t.Error("the expired transport's connection is still open")
		}
		s.mu.Lock()
		if len(s.transports) != 1 {
			t.Errorf("%d transports are open, want 1", len(s.transports))
		}
		s.mu.Unlock()
		want(t, post(s, home, there+"/close", ""), http.StatusNoContent)
		// A repeated close succeeds. autobahn-js sends close after GOODBYE, and never reports the
		// close if that fails.
		want(t, post(s, home, there+"/close", ""), http.StatusNoContent)
		want(t, post(s, home, there+"/receive", ""), http.StatusNotFound)
		s.Close()
		want(t, post(s, home, "open", `{"protocols":["wamp.2.json"]}`), http.StatusServiceUnavailable)
	})
}

// The queue of a client that does not poll is bounded, so further messages wait in the router.
func TestQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 1 << 20})
		id, _ := f.login(t, s, "eve")
		c := f.conn(0)
		m := strings.Repeat("x", 60_000)
		c.SetWriteDeadline(time.Now().Add(time.Second))
		sent := 0
		for {
			if _, err := c.Write(append([]byte{0, 0, byte(len(m) >> 8), byte(len(m) & 255)}, m...)); err != nil {
				break
			}
			sent++
		}
		if sent*len(m) > maxQueueBytes+2*len(m) || sent*len(m) < maxQueueBytes/2 {
			t.Errorf("%d messages were queued", sent)
		}
		want(t, post(s, home, id+"/receive", ""), http.StatusOK)
		s.Close()
	})
}

// A transport holds its admission until it ends. Cross-origin pages cannot open any.
func TestAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var admitted atomic.Int32
		admit := func(*http.Request) (func(), error) {
			if admitted.Load() == 2 {
				return nil, errors.New("the node is full")
			}
			admitted.Add(1)
			return func() { admitted.Add(-1) }, nil
		}
		s := newServer(Config{Dial: new(far).dial, MaxBodyBytes: 1 << 20, Admit: admit})

		id := open(t, s, away)
		open(t, s, away)
		want(t, post(s, away, "open", `{"protocols":["wamp.2.json"]}`), http.StatusServiceUnavailable)
		want(t, post(s, away, id+"/close", ""), http.StatusNoContent)
		open(t, s, away)
		want(t, post(s, away, "open", strings.Repeat(" ", maxOpenBodyBytes+1)), http.StatusRequestEntityTooLarge)

		r := httptest.NewRequest(http.MethodPost, PathPrefix+"open", strings.NewReader(`{"protocols":["wamp.2.json"]}`))
		r.Header.Set("Origin", "https://elsewhere.example")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		want(t, w, http.StatusForbidden)
		w = httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(http.MethodGet, PathPrefix+"open", nil))
		want(t, w, http.StatusMethodNotAllowed)

		s.Close()
		want(t, post(s, away, "open", `{"protocols":["wamp.2.json"]}`), http.StatusServiceUnavailable)
		if n := admitted.Load(); n != 0 {
			t.Errorf("%d admissions are still held after the server has closed, want none", n)
		}
	})
}

// slowReader is a client that does not read its response, so a write blocks until its deadline.
type slowReader struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (r *slowReader) SetWriteDeadline(at time.Time) error {
	r.deadline = at
	return nil
}

func (r *slowReader) Write([]byte) (int, error) {
	if r.deadline.IsZero() {
		select {}
	}
	<-time.After(time.Until(r.deadline))
	return 0, os.ErrDeadlineExceeded
}

// A transport is closed when its client does not read a response, because the messages in it are
// lost.
func TestUnreadResponseEndsTransport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 1 << 20})
		id := open(t, s, home)
		f.sendMessage(t, 0, `[1]`)
		s.ServeHTTP(&slowReader{ResponseRecorder: httptest.NewRecorder()},
			httptest.NewRequest(http.MethodPost, PathPrefix+id+"/receive", nil))
		want(t, post(s, home, id+"/receive", ""), http.StatusNotFound)
		if _, err := f.conn(0).Read(make([]byte, 1)); err == nil {
			t.Error("the transport's connection is still open")
		}
		s.Close()
	})
}

// The request bodies that wait for a blocked router are bounded. A further send of that user gets
// status 503, and other users are unaffected.
func TestSendsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 1 << 20})
		message := `["` + strings.Repeat("x", 1000<<10) + `"]`
		id, _ := f.login(t, s, "eve")
		var all sync.WaitGroup
		for range 3 {
			id, _ := f.login(t, s, "eve")
			all.Go(func() { post(s, home, id+"/send", message) })
			synctest.Wait()
		}
		want(t, post(s, home, id+"/send", message+strings.Repeat(" ", 20<<10)), http.StatusServiceUnavailable)
		id, _ = f.login(t, s, "bob")
		go io.Copy(io.Discard, f.conn(4))
		want(t, post(s, home, id+"/send", `[6,{},"wamp.close.normal"]`), http.StatusNoContent)
		all.Wait()
		s.Close()
	})
}

func TestOneUserCannotTakeAllTransports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 90
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 100, TransportBudgetBytes: size * transportOverheadBytes})
		defer s.Close()
		for i := range size + 1 {
			_, response := f.login(t, s, "eve")
			if refused := strings.HasPrefix(response, "[3,") &&
				strings.Contains(response, transportsLabel); refused != (i == size) {
				t.Fatalf("transport %d: %s", i, response)
			}
		}
		waiting := open(t, s, away)
		for range 2 * size { // these never log in
			open(t, s, home)
		}
		if _, response := f.login(t, s, "bob"); !strings.HasPrefix(response, "[2,") {
			t.Errorf("another user: %s", response)
		}
		want(t, post(s, away, waiting+"/receive", ""), http.StatusNoContent)
		if _, displaced := s.unauthenticatedSlots.RefusalCount(); displaced < size || len(s.transports) > 2*size+1 {
			t.Errorf("%d transports are open, and %d were displaced", len(s.transports), displaced)
		}
	})
}

func TestQueuesShareTheMemoryPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := new(far)
		s := newServer(Config{Dial: f.dial, MaxBodyBytes: 100})
		memory := s.cfg.BodyReader.MemoryPool()
		var last string
		for i := range 5 {
			last, _ = f.login(t, s, "eve")
			go f.conn(i).Write(append([]byte{0, 15, 0, 0}, make([]byte, 15<<16)...))
			synctest.Wait()
		}
		if used := memory.Used(); used < memoryBytes/2 || used > memoryBytes {
			t.Errorf("%d bytes are charged", used)
		}
		id, _ := f.login(t, s, "bob")
		f.sendMessage(t, 5, `[1]`)
		if w := post(s, home, id+"/receive", ""); w.Body.String() != `[1]` {
			t.Errorf("another user receives %q", w.Body)
		}
		<-time.After(memoryWaitTimeout) // virtual time
		if w := post(s, home, last+"/receive", ""); !strings.HasPrefix(w.Body.String(), "[6,") ||
			!strings.Contains(w.Body.String(), "http_memory") {
			t.Errorf("the transport without memory receives %.100q", w.Body)
		}
		s.Close()
		if used := memory.Used() + s.authenticatedSlots.Used() + s.unauthenticatedSlots.Used(); used != 0 {
			t.Errorf("%d are still charged", used)
		}
	})
}

// Error responses name the invalid value and the valid alternatives.
func TestErrorsNameTheInvalidValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer(Config{Dial: new(far).dial, MaxBodyBytes: 100})
		id := open(t, s, home)
		for _, c := range []struct{ path, body, want string }{
			{"open", `{"protocols":["wamp.2.ubjson"]}`, `none of the protocols "wamp.2.ubjson"; offer wamp.2.json`},
			{"open", `hello`, `{"protocols": ["wamp.2.json"]}`},
			{
				"lost/receive", "",
				`transport "lost" does not exist or has been closed; open a new one with POST /longpoll/open`,
			},
			{id + "/fetch", "", `"fetch" is not a long polling operation; use receive, send or close`},
			{id + "/send", strings.Repeat(" ", 101), "exceeds 100 bytes"},
		} {
			if w := post(s, home, c.path, c.body); !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("%s %s: %d %s, want it to contain %s", c.path, c.body, w.Code, w.Body, c.want)
			}
		}
		want(t, post(s, home, id+"/close", ""), http.StatusNoContent)
	})
}

// FuzzSplit checks that appendMessage reproduces every body that splitMessages accepts.
func FuzzSplit(f *testing.F) {
	f.Add([]byte("[1]\x1e[2]\x1e"), byte(0))
	f.Add([]byte("\x00\x00\x00\x01x\x00\x00\x00\x02yz"), byte(1))
	f.Add([]byte("\xff\xff\xff\xff"), byte(2))
	f.Fuzz(func(t *testing.T, body []byte, which byte) {
		p := protocol{serializer: []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[which%3], isBatched: true}
		msgs, err := p.splitMessages(body)
		if err != nil {
			return
		}
		var joined bytes.Buffer
		for m := range msgs {
			joined.Write(bytes.Join(p.appendMessage(nil, m), nil))
		}
		if joined.Len() == 0 || !bytes.Equal(joined.Bytes(), body) {
			t.Errorf("%q became %q", body, &joined)
		}
	})
}
