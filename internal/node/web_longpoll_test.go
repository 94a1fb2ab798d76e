//go:build !slim

package node

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

func TestDrainWaitsForTheLastPoll(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"alone": 1, "in a cluster": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flags := []string{
				"--workers", "2", "--listen", "ws://127.0.0.1:0/ws", "--longpoll", "on",
				"--drain-close", "close", "--drain-timeout", patience.String(),
			}
			nodes := []*Node{run(t, embedderSettings{drainStepTimeout: patience}, append(flags, "--name", "n1")...)}
			for len(nodes) < size {
				nodes = append(nodes, runNext(t, nodes, flags...))
			}
			settle(t, nodes...)

			callee := join(t, nodes[0])
			callee.register("t.slow", nil)

			// An idle connection would keep the node running for up to unusedConnectionTime, even
			// if the node did not wait for the poll.
			const noKeepAlive = "Connection: close"
			url := nodes[0].URLs()[1]
			_, path := dialLongPoll(t, url, noKeepAlive)
			post(t, url, path+"/send", `[1,"realm1",{"roles":{"caller":{}}}]`, noKeepAlive)
			post(t, url, path+"/receive", "", noKeepAlive)
			post(t, url, path+"/send", `[48,1,{},"t.slow"]`, noKeepAlive)
			id := callee.expect(wamp.Invocation).Request
			invoke(callee, callee, "t.slow") // holds the drain until the callee leaves

			stopped := startDrain(t, nodes[0])
			callee.send(codec.AppendYield(nil, ser, id, false, number(1, 0)))
			if size == 1 { // a lone node allows only lastRequestsTimeout for this step
				eventually(t, "the result is queued", func() bool {
					return nodes[0].webHandlers.longpoll.IsDelivering(patience)
				})
			}
			callee.conn.Close()

			const roundTrip = 600 * time.Millisecond
			select {
			case <-stopped:
				t.Fatal("the node stopped before the page had fetched its result")
			case <-time.After(roundTrip):
			}

			status, text := post(t, nodes[size-1].URLs()[1], path+"/receive", "")
			if !strings.HasPrefix(string(text), "[50,") {
				t.Errorf("the last poll returned %d %q, want the call's result", status, text)
			}
			<-stopped
		})
	}
}

func TestDrainDoesNotWaitForAnUnusedHTTPConnection(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 2, "--listen", "ws://127.0.0.1:0/ws", "--longpoll", "on",
		"--drain-timeout", (2 * patience).String())[0]

	address, _, _ := strings.Cut(strings.TrimPrefix(n.URLs()[1], "ws://"), "/")
	proxy, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()

	fmt.Fprintf(proxy, "POST /longpoll/probe HTTP/1.1\r\nHost: %s\r\nContent-Length: 0\r\n\r\n", address)
	response, err := http.ReadResponse(bufio.NewReader(proxy), nil)
	if err != nil {
		t.Fatal(err)
	}
	if response.Close {
		t.Fatal("the node does not keep the connection alive")
	}

	stopped := startDrain(t, n)
	eventually(t, "the drain has ended", func() bool { return isClosed(stopped) })
}

func TestLongPollTransportsFollowTheSetting(t *testing.T) {
	t.Parallel()
	const limit = 3
	n := runCluster(t, 1, "--listen", "ws://127.0.0.1:0/ws", "--longpoll", "on", "--limit-longpoll-transports", "3")[0]

	accepted := 0
	for range 2 * limit {
		page, _ := dialLongPoll(t, n.URLs()[1])
		if page.login("realm1", "", "") != "unavailable" {
			accepted++
		}
	}

	if accepted != limit {
		t.Errorf("the node accepted %d polling clients, want %d", accepted, limit)
	}
}

func TestPollingSessionsAreListedAndCounted(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, "--listen", "ws://127.0.0.1:0/ws", "--longpoll", "on")[0]
	url := n.URLs()[1]
	join(t, n)
	dialLongPoll(t, url) // a transport without a session
	page, path := dialLongPoll(t, url)
	page.login("realm1", "", "")

	var transports []string
	for _, e := range n.executors {
		e.runAndWait(func() {
			e.worker.EachSession(0, 100, func(session *worker.OpenSession) {
				framing, _, _ := strings.Cut(e.DescribeSession(session).Transport, " ")
				transports = append(transports, framing)
			})
		})
	}
	slices.Sort(transports)
	if want := []string{"longpoll", "rawsocket"}; !slices.Equal(transports, want) {
		t.Errorf("the sessions have the transports %q, want %q", transports, want)
	}

	eventually(t, "one polling session is counted", func() bool {
		return scrape.Sum(n.Metrics(), "kleeblatt_longpoll_sessions") == 1
	})
	post(t, url, path+"/close", "")
	eventually(t, "no polling session is counted", func() bool {
		return scrape.Sum(n.Metrics(), "kleeblatt_longpoll_sessions") == 0
	})
}

func TestStatusOfUnreadableBodies(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, "--listen", "ws://127.0.0.1:0/ws", "--longpoll", "on", "--bridge", "realm1")[0]

	for _, path := range []string{"/longpoll/open", "/publish"} {
		for name, rest := range map[string]string{
			"broken chunks":   "Transfer-Encoding: chunked\r\n\r\nxyz\r\n",
			"a premature end": "Content-Length: 10\r\n\r\n{",
		} {
			c, err := net.Dial("tcp", n.server.Addrs()[1].String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n%s", path, rest)
			c.(*net.TCPConn).CloseWrite()
			response, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}

			if response.StatusCode != http.StatusBadRequest {
				t.Errorf("%s with %s returned status %d, want 400", path, name, response.StatusCode)
			}
		}
	}
}

func TestPollingPagesOfOneUserLeaveConnectionsForOthers(t *testing.T) {
	t.Parallel()
	const limit = 120
	users := configFile(t, "users: [{authid: eve, role: r, ticket: eves}, {authid: bob, role: r, ticket: bobs}]")
	n := runCluster(t, 1, "--listen", "ws://127.0.0.1:0/ws", "--longpoll", "on", "--config", users,
		"--limit-connections", strconv.Itoa(limit))[0]
	url := n.URLs()[1]
	welcome := dialWebSocket(t, url).login("realm1", "bob", "bobs")

	pages := 0
	for {
		page, _ := dialLongPoll(t, url)
		if page.login("realm1", "eve", "eves") == "unavailable" {
			break
		}
		pages++
	}

	if pages > limit/4 {
		t.Errorf("one user has %d polling pages, want them to take at most three quarters of %d connections",
			pages, limit)
	}
	if got := dialWebSocket(t, url).login("realm1", "bob", "bobs"); got != welcome {
		t.Errorf("the other user's login ended with %q, want %q", got, welcome)
	}
}
