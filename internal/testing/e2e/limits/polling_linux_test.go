package limits

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
)

var pollingPages = flag.Int("pages", 100, "the number of admitted pages in TestPollingPagesAtALimit")

const (
	officeAddress = "203.0.113.7"
	// pollingPatience bounds each step, also with thousands of pages on a busy machine.
	pollingPatience = 2 * time.Minute
)

// TestPollingPagesAtALimit fills a node with polling pages of one address, and then with
// WebSockets. All pages then publish at once, while newcomers keep trying. The pages repeat no
// request, so one refusal fails the test.
func TestPollingPagesAtALimit(t *testing.T) {
	pages := *pollingPages
	perAddress := []string{"--limit-connections-per-address", strconv.Itoa(pages)}
	connections := []string{"--limit-connections", strconv.Itoa(3*pages + 30)}
	descriptors := 2*pages + min(pages, 450)

	for name, c := range map[string]*struct {
		flags       []string
		descriptors int
		reason      string // the label of the refusals in the metrics
		office      office
		isForwarded bool
	}{
		"address in a header":       {flags: perAddress, reason: "address"},
		"address in a PROXY header": {flags: perAddress, reason: "address", office: office{sendsProxyHeader: true}},
		"connections":               {flags: connections, reason: "connections"},
		"descriptors":               {descriptors: descriptors, reason: "descriptors"},
		"forwarded, address":        {flags: perAddress, reason: "address", isForwarded: true},
		"forwarded, connections":    {flags: connections, reason: "connections", isForwarded: true},
		"forwarded, descriptors":    {descriptors: descriptors, reason: "descriptors", isForwarded: true},
	} {
		t.Run(name, func(t *testing.T) {
			size := 1
			if c.isForwarded {
				size = 2
			}
			flags := []string{
				"--longpoll", "on", "--trusted-proxies", "127.0.0.1", "--insecure", "--limit-hello", "1h",
				"--limit-ping", "0s",
			}
			if c.reason != "address" {
				flags = append(flags, "--limit-connections-per-address", "0")
			}

			cluster := e2e.NewCluster(t, size, append(flags, c.flags...)...)
			for _, n := range cluster.Nodes {
				if c.descriptors > 0 {
					n.Prefix = []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$@"`, c.descriptors), "sh"}
				}
				n.Start()
			}
			cluster.AwaitMesh()

			home, entry := cluster.Nodes[0], cluster.Nodes[size-1]
			o := &c.office
			o.t = t
			o.home = home.Client
			o.entry = entry.Client
			o.run(pages)

			if got := home.Metric("kleeblatt_longpoll_sessions", ""); int(got) != pages {
				t.Errorf("the node counts %v polling sessions, want %d", got, pages)
			}
			if entry.Metric("kleeblatt_connections_refused_total", c.reason) == 0 {
				t.Errorf("the node has counted no refusal with the reason %q", c.reason)
			}
		})
	}
}

// office is a load generator whose clients share one address. They open their transports on the
// node home, and send all other requests to the node entry.
type office struct {
	t                *testing.T
	home, entry      string
	sendsProxyHeader bool

	welcomed, subscribed, acknowledged, events atomic.Int64
}

// officeConn is an HTTP connection from the office.
type officeConn struct {
	net.Conn
	reader *bufio.Reader
}

func (o *office) run(pages int) {
	var receivers sync.WaitGroup
	var conns []net.Conn
	var isOver atomic.Bool
	o.t.Cleanup(func() {
		isOver.Store(true)
		for _, c := range conns {
			c.Close()
		}
		receivers.Wait()
	})

	var paths []string
	for len(paths) < pages && !o.t.Failed() {
		path := o.open()
		o.send(path, `[1,"realm1",{"roles":{"publisher":{},"subscriber":{}}}]`)
		paths = append(paths, path)

		c, err := o.dial(o.entry)
		if err != nil {
			o.t.Fatal(err)
		}
		conns = append(conns, c)
		receivers.Go(func() {
			if err := o.receive(c, path); !isOver.Load() {
				o.t.Errorf("an admitted page has lost its connection: %v", err)
			}
		})
	}
	o.await("logins", &o.welcomed, pages)
	o.send(paths[0], `[32,1,{},"news"]`)
	o.await("subscriptions", &o.subscribed, 1)

	const rounds = 3
	for round := 1; round <= rounds; round++ {
		conns = append(conns, o.fillWithWebSockets(4*pages)...)

		var senders sync.WaitGroup
		for _, path := range paths {
			senders.Go(func() {
				o.send(path, fmt.Sprintf(`[16,%d,{"acknowledge":true,"exclude_me":false},"news"]`, round+1))
			})
		}
		conns = append(conns, o.fillWithWebSockets(4*pages)...)
		senders.Wait()

		o.await("acknowledgements", &o.acknowledged, round*pages)
		o.await("events", &o.events, round*pages)
	}
	o.t.Logf("%d pages beside %d WebSockets: %d publications acknowledged, %d delivered",
		pages, len(conns)-pages, o.acknowledged.Load(), o.events.Load())
}

func (o *office) await(what string, count *atomic.Int64, want int) {
	o.t.Helper()
	e2e.Eventually(o.t, fmt.Sprintf("the pages have %d %s", want, what), func() bool {
		return count.Load() == int64(want) || o.t.Failed()
	})
	if o.t.Failed() {
		o.t.FailNow()
	}
}

// open opens a transport. The node may refuse the last ones while earlier connections are closing.
func (o *office) open() (path string) {
	e2e.Eventually(o.t, "a page is admitted", func() bool {
		body, err := o.postOnce(o.home, "/longpoll/open", `{"protocols":["wamp.2.json.batched"]}`)
		var offer struct{ Transport string }
		if err != nil || json.Unmarshal(body, &offer) != nil {
			return false
		}
		path = "/longpoll/" + offer.Transport
		return true
	})
	return path
}

// send uses a new connection, which is the hardest case for a full node.
func (o *office) send(path, message string) {
	if _, err := o.postOnce(o.entry, path+"/send", message+"\x1e"); err != nil {
		o.t.Errorf("an admitted page could not send: %v", err)
	}
}

// receive counts a page's messages until a request fails.
func (o *office) receive(c *officeConn, path string) error {
	counters := map[string]*atomic.Int64{
		"[2":  &o.welcomed,
		"[33": &o.subscribed,
		"[17": &o.acknowledged,
		"[36": &o.events,
	}
	for received := 0; ; {
		body, err := o.post(c, fmt.Sprintf("%s/receive?at=%d", path, received), "", "keep-alive")
		if err != nil {
			return err
		}

		for message := range strings.FieldsFuncSeq(string(body), func(r rune) bool { return r == '\x1e' }) {
			kind, _, _ := strings.Cut(message, ",")
			if counters[kind] == nil {
				return fmt.Errorf("unexpected message %s", message)
			}
			counters[kind].Add(1)
			received++
		}
	}
}

// fillWithWebSockets opens WebSockets until the node has refused several.
func (o *office) fillWithWebSockets(atMost int) (admitted []net.Conn) {
	for refused := 0; refused < 20; {
		if len(admitted) > atMost {
			o.t.Errorf("the node has admitted %d WebSockets, want a refusal", len(admitted))
			break
		}

		c, err := o.dial(o.entry)
		if err != nil {
			refused++
			continue
		}

		fmt.Fprintf(c, "GET /ws HTTP/1.1\r\nHost: x\r\nX-Forwarded-For: %s\r\nUpgrade: websocket\r\n"+
			"Connection: Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n"+
			"Sec-WebSocket-Protocol: wamp.2.json\r\n\r\n", officeAddress)
		if status, _ := c.reader.ReadString('\n'); strings.Contains(status, " 101 ") {
			admitted = append(admitted, c)
		} else {
			refused++
			c.Close()
		}
	}
	return admitted
}

func (o *office) dial(address string) (*officeConn, error) {
	c, err := net.DialTimeout("tcp", address, pollingPatience)
	if err != nil {
		return nil, err
	}

	c.SetDeadline(time.Now().Add(pollingPatience))
	if o.sendsProxyHeader {
		fmt.Fprintf(c, "PROXY TCP4 %s 192.0.2.1 4711 443\r\n", officeAddress)
	}
	return &officeConn{c, bufio.NewReaderSize(c, 512)}, nil
}

func (o *office) postOnce(address, path, body string) ([]byte, error) {
	c, err := o.dial(address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return o.post(c, path, body, "close")
}

func (o *office) post(c *officeConn, path, body, connection string) ([]byte, error) {
	c.SetDeadline(time.Now().Add(pollingPatience))
	fmt.Fprintf(c,
		"POST %s HTTP/1.1\r\nHost: x\r\nX-Forwarded-For: %s\r\nConnection: %s\r\nContent-Length: %d\r\n\r\n%s",
		path, officeAddress, connection, len(body), body)

	response, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("status %d: %s", response.StatusCode, text)
	}
	return text, err
}
