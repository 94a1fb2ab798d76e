//go:build !slim

package node

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const streamUsers = `
listen: [ws://127.0.0.1:0/ws]
bridge: realm1
allowed_origins: ["https://app.example"]
users: [{authid: joe, role: reader, scram: pencil}, {authid: root, role: admin, ticket: t}]
roles:
  reader: [{uri: news., match: prefix, allow: subscribe}]
  admin: [{uri: news., match: prefix, allow: publish}, {uri: wamp.session.kill_by_authid, allow: call}]
`

const asJoe = "Basic am9lOnBlbmNpbA==" // joe:pencil

// runWithStreams starts a node with streamUsers, and connects root.
func runWithStreams(t *testing.T, more string) (n *Node, root *wampclient.Client, file string) {
	t.Helper()
	file = configFile(t, streamUsers+more)
	n = run(t, embedderSettings{}, "--config", file, "--listen", "ws://127.0.0.1:0/ws")
	settle(t, n)
	return n, joinAs(t, n, "root", "t"), file
}

// requestStream sends a request to /subscribe. headers are pairs of a name and a value.
func requestStream(t *testing.T, n *Node, method, query string, headers ...string) *http.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, "http://"+n.server.Addrs()[1].String()+"/subscribe?"+query, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response
}

// eventReader reads server-sent events.
type eventReader struct {
	t  *testing.T
	in *bufio.Reader
}

func readEvents(t *testing.T, response *http.Response) *eventReader {
	t.Helper()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		t.Fatalf("opening the event stream returned %s with %q, want 200", response.Status, body)
	}
	return &eventReader{t, bufio.NewReader(response.Body)}
}

// next returns the type and the data of the next event. It fails on a line that the format does not
// allow.
func (r *eventReader) next() (eventType, data string) {
	r.t.Helper()
	for {
		line, err := r.in.ReadString('\n')
		field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch {
		case err != nil || strings.Contains(line, "\r"):
			r.t.Fatalf("read %q: %v", line, err)
		case line == "\n" && data != "":
			return eventType, data
		case field == "event":
			eventType = value
		case field == "data" && data == "":
			data = value
		case field != "":
			r.t.Fatalf("unexpected line %q", line)
		}
	}
}

// expectEnd checks that the final event and the end of the response follow.
func (r *eventReader) expectEnd(reason, message string) {
	r.t.Helper()
	eventType, data := r.next()
	var end struct{ Reason, Message string }
	if err := json.Unmarshal([]byte(data), &end); err != nil || eventType != "end" || end.Reason != reason ||
		!strings.Contains(end.Message, message) {
		r.t.Errorf("got %s %.200s, want the end with %s and %q", eventType, data, reason, message)
	}
	if rest, err := io.ReadAll(r.in); len(rest) > 0 || err != nil {
		r.t.Errorf("after the final event: %q, %v", rest, err)
	}
}

func publishAs(
	t *testing.T,
	c *wampclient.Client,
	topic string,
	p wampclient.Payload,
	o wampclient.PublishOptions,
) uint64 {
	t.Helper()
	o.Acknowledge = true
	id, err := c.Publish(t.Context(), topic, p, &o)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestStreamDeliversEventsFromAnotherNode(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	publisher, err := wampclient.Dial(t.Context(),
		wampclient.Config{URLs: nodes[0].URLs(), Serializer: wamp.JSON, NoReconnect: true})
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()
	var streams []*eventReader
	for _, query := range []string{
		"topic=news.eu.sport", "topic=news.&match=prefix", "topic=news..sport&match=wildcard",
	} {
		streams = append(streams, readEvents(t, requestStream(t, nodes[1], http.MethodGet, query)))
	}
	settle(t, nodes...)
	publishAs(t, publisher, "other.eu.sport", wampclient.Payload{}, wampclient.PublishOptions{})
	indented := wampclient.JSONPayload([]byte("[\r\n\n\"a\\n\\nevent: end\\r\",\n\n1]"), []byte("{\r\"k\":\n\"<ü>\"}"))
	id := publishAs(t, publisher, "news.eu.sport", indented,
		wampclient.PublishOptions{Custom: map[string]any{"x_tag": 7}})
	want := fmt.Sprintf(
		`{"id":%d,"topic":"news.eu.sport","args":["a\n\nevent: end\r",1],"kwargs":{"k":"<ü>"},"details":{`, id)
	for i, s := range streams {
		if eventType, data := s.next(); eventType != "" || !strings.HasPrefix(data, want) ||
			!strings.Contains(data, `"x_tag":7`) {
			t.Errorf("stream %d: got %s %s, want %s", i, eventType, data, want)
		}
	}

	id = publishAs(t, publisher, "news.kept", wampclient.Payload{}, wampclient.PublishOptions{Retain: true})
	settle(t, nodes...)
	_, data := readEvents(t, requestStream(t, nodes[0], http.MethodGet, "topic=news.kept&get_retained=true")).next()
	if !strings.HasPrefix(data, fmt.Sprintf(`{"id":%d,"topic":"news.kept","args":[],"kwargs":{},`, id)) ||
		!strings.Contains(data, `"retained":true`) {
		t.Errorf("retained event: %s", data)
	}
}

func TestStreamWithSeveralTopics(t *testing.T) {
	t.Parallel()
	n, root, _ := runWithStreams(t, "")
	for _, topic := range []string{"news.a", "news.b.1"} {
		publishAs(t, root, topic, wampclient.Args("retained"), wampclient.PublishOptions{Retain: true})
	}
	settle(t, n)
	const query = "topic=news.a&match=exact&topic=news.b.&match=prefix&topic=news.c&match=exact&topic=news.a&match=exact&get_retained=true"
	stream := readEvents(t, requestStream(t, n, http.MethodGet, query, "Authorization", asJoe))
	_, first := stream.next()
	_, second := stream.next()
	for _, topic := range []string{"news.a", "news.b.1"} {
		if want := `"topic":"` + topic + `","args":["retained"]`; !strings.Contains(first+second, want) {
			t.Errorf("no %s in %s and %s", want, first, second)
		}
	}
	for _, topic := range []string{"news.a", "news.c", "news.b.2"} {
		publishAs(t, root, topic, wampclient.Args("live"), wampclient.PublishOptions{})
		if _, data := stream.next(); !strings.Contains(data, `"topic":"`+topic+`","args":["live"]`) {
			t.Errorf("got %s, want %s", data, topic)
		}
	}
}

func TestStreamRequests(t *testing.T) {
	t.Parallel()
	n, _, _ := runWithStreams(t, "realms: {realm1: {like: crossbar}}\n")
	port := n.server.Addrs()[1].String()[len("127.0.0.1"):]
	for _, c := range []struct {
		method, query string
		headers       []string
		status        int
		want          []string // in the response's headers
	}{
		{
			"GET", "topic=news.a", nil, 200,
			[]string{"Content-Type: text/event-stream", "X-Accel-Buffering: no", "no-store, no-transform"},
		},
		{"GET", "topic=news.a", []string{"Authorization", ""}, 401, []string{"Www-Authenticate: Basic"}},
		{"GET", "topic=news.a", []string{"Authorization", "Basic am9lOmluaw=="}, 401, nil},
		{"GET", "topic=secret.a", nil, 403, []string{"Content-Type: application/json"}},
		{"GET", "topic=&match=prefix", nil, 403, nil},
		{"GET", "topic=news.a&realm=nowhere", nil, 404, nil},
		{"GET", "topic=news..a", nil, 400, nil},
		{"GET", "topic=news.%ff", nil, 400, nil},
		{"GET", "topic=news.a&topic=news.b", nil, 200, nil},
		{"GET", "topic=news.a&topic=secret.b", []string{"Accept", "text/event-stream"}, 403, nil},
		{"GET", "topic=news.a&match=exact&match=prefix", nil, 400, nil},
		{"GET", "topic=news.a&last=5", nil, 400, nil},
		{"GET", "topic=news.a&match=regex", nil, 400, nil},
		{"GET", "topic=news.a&get_retained", nil, 400, nil},
		{"GET", "", nil, 400, nil},
		{"POST", "topic=news.a", nil, 405, []string{"Allow: GET"}},
		{
			"GET", "topic=news.a", []string{"Origin", "https://app.example"}, 200,
			[]string{"Access-Control-Allow-Origin: https://app.example"},
		},
		{
			"OPTIONS", "topic=news.a", []string{"Origin", "https://app.example"}, 204,
			[]string{"Allow-Methods: GET", "Allow-Headers: Authorization"},
		},
		{"GET", "topic=news.a", []string{"Origin", "https://other.example"}, 403, nil},
		{"GET", "topic=news.a", []string{"Host", "rebound.example" + port}, 403, nil},
		{"GET", "topic=news.a", []string{"Host", "localhost" + port}, 200, nil},
		{"GET", "topic=news.a", []string{"Host", "proxy.example"}, 200, nil},
	} {
		response := requestStream(t, n, c.method, c.query, append([]string{"Authorization", asJoe}, c.headers...)...)
		response.Body.Close()
		var headers strings.Builder
		response.Header.Write(&headers)
		if response.StatusCode != c.status {
			t.Errorf("%s %s %v: got %s, want %d", c.method, c.query, c.headers, response.Status, c.status)
		}
		for _, want := range c.want {
			if !strings.Contains(headers.String(), want) {
				t.Errorf("%s %s %v: no %q in\n%s", c.method, c.query, c.headers, want, &headers)
			}
		}
	}
	eventually(t, "the sessions of closed and refused streams have ended", func() bool {
		return stats(n).Sessions == 1
	}, n)
}

func TestStreamEndsWithReason(t *testing.T) {
	t.Parallel()
	reloadWith := func(old, replacement string) func(*testing.T, *Node, *wampclient.Client, string) {
		return func(t *testing.T, n *Node, _ *wampclient.Client, file string) {
			if err := reload(t, n, file, strings.Replace(streamUsers, old, replacement, 1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	drain := func(_ *testing.T, n *Node, _ *wampclient.Client, _ string) { n.Drain() }
	kill := func(t *testing.T, _ *Node, root *wampclient.Client, _ string) {
		args := wampclient.JSONPayload([]byte(`["joe"]`), []byte(`{"reason":"app.banned","message":"two\nlines"}`))
		if _, err := root.Call(t.Context(), "wamp.session.kill_by_authid", args, nil); err != nil {
			t.Fatal(err)
		}
	}
	const longDrain = "drain_delay: 0s\ndrain_timeout: 10m\n" // the test times out if a stream delays the drain
	for name, c := range map[string]struct {
		config          string
		end             func(t *testing.T, n *Node, root *wampclient.Client, file string)
		reason, message string
	}{
		"drain": {longDrain, drain, wamp.CloseSystemShutdown, "connect to another node"},
		"drain_close close": {
			longDrain + "drain_close: close\n", drain, wamp.CloseSystemShutdown, "connect to another node",
		},
		"kill":         {"", kill, "app.banned", "two\nlines"},
		"user removed": {"", reloadWith("authid: joe", "authid: ann"), wamp.CloseKilled, ""},
		"rule removed": {"", reloadWith("allow: subscribe", "allow: call"), wamp.ErrNotAuthorized, "revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, root, file := runWithStreams(t, c.config)
			stream := readEvents(t, requestStream(t, n, http.MethodGet, "topic=news.a", "Authorization", asJoe))
			if c.config == "" { // a reload that changes nothing keeps the stream
				reloadWith("", "")(t, n, root, file)
			}
			publishAs(t, root, "news.a", wampclient.Args("last"), wampclient.PublishOptions{})
			if _, data := stream.next(); !strings.Contains(data, `"args":["last"]`) {
				t.Errorf("got %s", data)
			}
			if c.config != "" {
				root.Close()
			}
			c.end(t, n, root, file)
			stream.expectEnd(c.reason, c.message)
		})
	}
}

func TestStreamEndsWithItsToken(t *testing.T) {
	t.Parallel()
	n, _, _, file, text := runWithTokens(t)
	if err := reload(t, n, file, strings.Replace(text, "allow: publish", "allow: subscribe", 1)); err != nil {
		t.Fatal(err)
	}
	var response *http.Response
	eventually(t, "a stream opens before its token expires", func() bool {
		// the leeway is 30 s
		response = requestStream(t, n, http.MethodGet,
			"topic=shop.sold", "Authorization", "Bearer "+tokenOf(1, -29*time.Second))
		return response.StatusCode == http.StatusOK
	})
	readEvents(t, response).expectEnd(wamp.CloseKilled, "the token has expired")
}

func TestStreamEndsWhenItsUserIsRevoked(t *testing.T) {
	t.Parallel()
	file := configFile(t, strings.Replace(revocationConfig, "allow: publish", "allow: subscribe", 1))
	nodes := runCluster(t, 2, "--config", file, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	bearer := "Bearer " + issueToken("zoe", "1")
	stream := readEvents(t, requestStream(t, nodes[1], http.MethodGet, "topic=shop.sold", "Authorization", bearer))
	revokeByBridge(t, nodes, wamp.ProcedureRevokeUser, "zoe")
	stream.expectEnd(wamp.ErrRevoked, "")
	if again := requestStream(t, nodes[1], http.MethodGet,
		"topic=shop.sold", "Authorization", bearer); again.StatusCode != http.StatusUnauthorized {
		t.Errorf("the revoked token gets %s", again.Status)
	}
}

// A client that stops reading is dropped like any slow subscriber. It then finds the events without
// a gap, and the reason.
func TestStreamOfSlowReader(t *testing.T) {
	t.Parallel()
	n, root, _ := runWithStreams(t, "limits: {outbox: 256KiB, message: 128KiB}\n")
	stream := readEvents(t, requestStream(t, n, http.MethodGet, "topic=news.a", "Authorization", asJoe))
	padding := strings.Repeat("a", 64<<10)
	for i := 0; stats(n).SlowClosed == 0; i++ {
		if i == 2000 {
			t.Fatal("the node buffers without limit")
		}
		publishAs(t, root, "news.a", wampclient.Args(i, padding), wampclient.PublishOptions{})
	}
	for i := 0; ; i++ {
		eventType, data := stream.next()
		if eventType == "end" && strings.Contains(data, wamp.ErrNetworkFailure) &&
			strings.Contains(data, "too slowly") {
			return
		}
		if !strings.Contains(data, fmt.Sprintf(`"args":[%d,`, i)) {
			t.Fatalf("event %d: %s %.100s", i, eventType, data)
		}
	}
}

func TestEventIDInTheQueryIsNotLogged(t *testing.T) {
	t.Parallel()
	n, log := runLogged(t, embedderSettings{}, "--config", configFile(t, streamUsers),
		"--listen", "ws://127.0.0.1:0/ws")
	settle(t, n)

	const id = "1.private.position"
	for _, c := range []struct {
		query, login string
		status       int
	}{
		{"topic=news.a", asJoe, http.StatusOK},
		{"topic=news.a", "Basic am9lOndyb25n", http.StatusUnauthorized},
		{"topic=secret.b", asJoe, http.StatusForbidden},
		{"topic=news.a&unknown=1", asJoe, http.StatusBadRequest},
		{"topic=news.a&lastEventId=0", asJoe, http.StatusBadRequest},
	} {
		response := requestStream(t, n, http.MethodGet, c.query+"&keep=true&lastEventId="+id, "Authorization", c.login)
		response.Body.Close()
		if response.StatusCode != c.status {
			t.Errorf("%s: got %s, want %d", c.query, response.Status, c.status)
		}
	}

	if log.contains(id) {
		t.Errorf("the log has:\n%s", log)
	}
}
