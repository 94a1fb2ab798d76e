package node

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// transportOf returns a session's transport details from wamp.session.get, as "peer type framing
// serializer secure".
func (c *client) transportOf(session uint64) string {
	c.t.Helper()
	args, _ := c.ask("wamp.session.get", session)
	for _, p := range args[0].(codec.Dict) {
		if d, ok := p.Value.(codec.Dict); ok && p.Key == "transport" {
			words := make([]string, 0, len(d))
			for i, key := range []string{"peer", "channel_type", "channel_framing", "channel_serializer", "is_secure"} {
				if len(d) <= i || d[i].Key != key {
					c.t.Fatalf("the session's transport details are %v, want the key %s at index %d", d, key, i)
				}
				words = append(words, fmt.Sprint(d[i].Value))
			}
			return strings.Join(words, " ")
		}
	}
	return ""
}

// TestSessionDetailsIncludeConnection checks the transport details that each node reports for
// direct, proxied and HTTP sessions.
func TestSessionDetailsIncludeConnection(t *testing.T) {
	t.Parallel()
	for _, directory := range []string{"replicate", "query"} {
		nodes := runCluster(t, 2,
			"--trusted-proxies", "127.0.0.1", "--insecure", "--listen", "rs://127.0.0.1:0", "--listen",
			"ws://127.0.0.1:0/ws",
			"--bridge", "realm1", "--longpoll", "on", "--directory", directory)
		direct := join(t, nodes[0])
		proxied := join(t, nodes[0], "PROXY TCP4 203.0.113.7 192.0.2.1 4711 443\r\n")
		callee := join(t, nodes[0])
		callee.register("t.who", &codec.RegisterOptions{DiscloseCaller: true})
		settle(t, nodes...)

		var web string
		for _, u := range nodes[0].URLs() {
			if strings.HasPrefix(u, "ws:") {
				web = "http" + strings.TrimSuffix(strings.TrimPrefix(u, "ws"), "/ws")
			}
		}
		post := func(path, body, client string) string {
			response, text := sendPost(t, web, path, body, func(r *http.Request) {
				r.Header.Set("X-Forwarded-For", client)
			})
			if response.StatusCode > 299 {
				t.Fatalf("POST %s returned %s with %q, want success", path, response.Status, text)
			}
			return text
		}
		want := map[uint64]string{
			direct.id:  "tcp4:" + direct.conn.LocalAddr().String() + " tcp rawsocket msgpack false",
			proxied.id: "tcp4:203.0.113.7:4711 tcp rawsocket msgpack false",
		}
		// all over one connection
		for _, address := range []string{"203.0.113.8", "2001:db8::8", "203.0.113.8", "203.0.113.9"} {
			answer := make(chan string)
			go func() { answer <- post("/call", `{"procedure":"t.who"}`, address) }()
			v := callee.expect(wamp.Invocation)
			family := "tcp4:"
			if strings.Contains(address, "::") {
				family = "tcp6:"
			}
			want[v.Options.Caller] = family + address + " tcp rawsocket json false"
			callee.send(codec.AppendYield(nil, ser, v.Request, false, number(1, 0)))
			<-answer
		}
		if len(want) != 5 {
			t.Errorf("%d sessions, want one of each address: %v", len(want), want)
		}
		_, id, _ := strings.Cut(post("/longpoll/open", `{"protocols":["wamp.2.json"]}`, "203.0.113.10"),
			`"transport":"`)
		id, _, _ = strings.Cut(id, `"`)
		post("/longpoll/"+id+"/send", `[1,"realm1",{"roles":{"caller":{}}}]`, "203.0.113.10")
		var session uint64
		if _, err := fmt.Sscanf(post("/longpoll/"+id+"/receive", "", "203.0.113.10"), "[2,%d", &session); err != nil {
			t.Fatal(err)
		}
		want[session] = "tcp4:203.0.113.10 tcp rawsocket json false"
		settle(t, nodes...)
		for _, n := range nodes {
			c := join(t, n)
			for session, connection := range want {
				if got := c.transportOf(session); got != connection {
					t.Errorf("%s, %s: %q, want %q", directory, n.name, got, connection)
				}
			}
		}
	}
}
