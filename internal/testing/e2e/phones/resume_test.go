//go:build unix

package phones

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

func TestMistakesGetAStatus(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, "").Nodes[0]
	const kept = "topic=" + room + "&keep=true"
	for _, query := range []string{
		"topic=app.a&keep=yes", "topic=app.a&last=5", "topic=app.a&presence=true", kept + "&last=-1",
		kept + "&last=5&match=prefix",
		kept + "&last=5&get_retained=true", kept + "&presence=1", kept + "&presence=",
		kept + "&topic=" + room + "&keep=false",
		kept + "&topic=kleeblatt.session.on_position", kept + "&presence=" + url.QueryEscape(`{},"match":"prefix"`),
		kept + "&presence=" + url.QueryEscape(`{"a":`+strings.Repeat("[", 2000)+strings.Repeat("]", 2000)+"}"),
	} {
		newApp(t, "ann", query).expectStatus(n.Client, http.StatusBadRequest)
	}
	newApp(t, "ann", kept+"&presence="+url.QueryEscape(`{"a":"`+strings.Repeat("a", 2000)+`"}`)).expectStatus(n.Client,
		http.StatusRequestEntityTooLarge)
	returning := newApp(t, "ann", kept).connect(n.Client).await("alive", "")
	returning.query += "&topic=app.news&last=5&presence=true"
	returning.expectStatus(n.Client, http.StatusNotFound)
	if list := members(t, connectBackend(t, n), room); strings.Contains(list, "ann") {
		t.Errorf("a refused request has joined: %s", list)
	}
}

func TestReconnectChangesTheTopics(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, "realms: {realm1: {strict: yes}}").Nodes[0]
	backend := connectBackend(t, n)
	a := newApp(t, "ann", "topic=app.old&topic=app.news&keep=true").connect(n.Client)
	e2e.Publish(t, backend, "app.news", 1)
	a.awaitValue(1).disconnect()
	for _, topic := range []string{"app.news", "app.old", "app.live", room} {
		e2e.Publish(t, backend, topic, 2)
	}
	e2e.Publish(t, backend, room, 3)
	const query = "topic=app.news&keep=true&last=0&topic=app.live&keep=false&last=0&topic=" + room + "&keep=true&last="
	a.query = query + "1"
	a.connect(n.Client).await("history", `"more":true`)
	e2e.Publish(t, backend, "app.live", 4)
	a.awaitValue(4)
	a.expectExactly("app.news", 1, 2)
	a.expectExactly("app.old")
	a.expectExactly("app.live", 4)
	a.expectExactly(room, 3)
	a.query = query + "10"
	a.connect(n.Client).await("history", "").expectExactly(room, 2, 3)
}

func TestRetainedEventsArriveOnce(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, "").Nodes[0]
	backend := connectBackend(t, n)
	retain := func(value int) {
		if _, err := backend.Publish(t.Context(), fmt.Sprint("app.state.", value), client.Args(value),
			&client.PublishOptions{Acknowledge: true, Retain: true}); err != nil {
			t.Fatal(err)
		}
	}
	for _, value := range upTo(3) {
		retain(value)
	}
	first := newApp(t, "ann", "topic=app.state.&match=prefix&keep=true&get_retained=true").connect(n.Client)
	retain(4)
	first.awaitValue(4)
	var later []*app
	for i := range first.events {
		later = append(later, first.asAfter(i+1).connect(n.Client))
	}
	retain(5)
	for i, a := range later {
		if got := shown(a.awaitValue(5).events, ""); !slices.Equal(slices.Sorted(slices.Values(got)), upTo(5)) {
			t.Errorf("with a break after event %d: %v", i+1, got)
		}
	}
}

// Sixteen publishers retry what a history has returned, and sixteen others what followed it.
func TestRetriesAfterAReconnect(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, "")
	publish := func(n *e2e.Node, values []int) {
		for _, v := range values {
			(&sender{name: fmt.Sprint("sender-", v)}).publish(t, n.Client, room, 1, v)
		}
	}
	publish(c.Nodes[0], upTo(16))
	first := newApp(t, "ann", "topic="+room+"&keep=true&last=50").connect(c.Nodes[0].Client).await("history", "")
	afterHistory := first.asAfter(len(first.events))
	publish(c.Nodes[0], upTo(32)[16:])
	first.awaitValue(32).connect(c.Nodes[1].Client)
	afterHistory.connect(c.Nodes[1].Client)
	publish(c.Nodes[1], upTo(33))
	first.awaitValue(33).expectExactly(room, upTo(33)...)
	afterHistory.awaitValue(33).expectExactly(room, upTo(33)...)
}

// The largest request resumes in a large cluster, over HTTP/2 and with the default header limits of
// nginx.
func TestLongIDsPassNginx(t *testing.T) {
	const topics, reconnects = 32, 17
	c := startCluster(t, 6, "workers: 8")
	proxy := e2e.StartNginx(t, strings.Replace(e2e.NginxConfig(t, c.Nodes), "listen 80;", "listen 80 http2;", 1))
	a := newApp(t, "ann", "keep=true&last=50&presence="+url.QueryEscape(`{"name":"Ann"}`))
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	a.web = &http.Client{Transport: &http.Transport{Protocols: protocols}}
	topic := func(i int) string { return fmt.Sprintf("app.room.%02d", i) }
	for i := range topics {
		a.query += "&topic=" + topic(i)
	}
	for round := 1; round <= reconnects; round++ {
		for i := range topics {
			(&sender{name: fmt.Sprint(round, "-", i)}).publish(t, c.Nodes[i%len(c.Nodes)].Client, topic(i), 1, round)
		}
		a.connect(proxy).await("presence", "")
		for i := range topics {
			for !slices.Contains(shown(a.events, topic(i)), round) {
				a.next()
			}
		}
	}
	for i := range topics {
		a.expectExactly(topic(i), upTo(reconnects)...)
	}
	longest := 0
	for _, e := range a.events {
		if e.lastID == "0" {
			t.Fatal("an id has exceeded the limit")
		}
		longest = max(longest, len(e.lastID))
	}
	t.Logf("%s; the longest id has %d bytes", a.response.Proto, longest)
}

// A client that stops reading is dropped or suspended, like one on WebSocket, and then catches up.
func TestSlowReaderMissesNothing(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"disconnect", "drop"} {
		t.Run(policy, func(t *testing.T) {
			const count = 300
			n := startCluster(t, 1, "workers: 1\nslow_consumer: "+policy+
				"\nlimits: {outbox: 256KiB, message: 128KiB}").Nodes[0]
			backend := e2e.Connect(t, client.Config{Serializer: wamp.JSON}, n.WS())
			a := newApp(t, "ann", "topic=app.news&keep=true").connect(n.Client).await("alive", "")
			padding := fmt.Appendf(nil, `{"padding":%q}`, strings.Repeat("a", 32<<10))
			for _, value := range upTo(count) {
				if _, err := backend.Publish(t.Context(),
					"app.news", client.JSONPayload(fmt.Appendf(nil, "[%d]", value), padding),
					&client.PublishOptions{Acknowledge: true}); err != nil {
					t.Fatal(err)
				}
			}
			for reconnects := 0; !slices.Contains(shown(a.events, ""), count) && reconnects < 5; {
				if e, err := readEvent(a.in, a.lastID); err == nil {
					a.record(e)
				} else {
					reconnects++
					a.connect(n.Client)
				}
			}
			a.expectExactly("", upTo(count)...)
		})
	}
}
