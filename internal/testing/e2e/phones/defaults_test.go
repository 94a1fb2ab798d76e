//go:build unix

package phones

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// newEventSource returns an application that sends the headers of an EventSource.
func newEventSource(t *testing.T, query string) *app {
	a := newApp(t, "ann", query)
	a.accept = "text/event-stream"
	return a
}

func expectNoLoss(t *testing.T, a *app) {
	t.Helper()
	if i := slices.IndexFunc(a.events, event.isLoss); i >= 0 {
		t.Errorf("got the notice %v, want none", a.events[i])
	}
}

func TestEventSourceResumesByDefault(t *testing.T) {
	t.Parallel()
	n := startCluster(t, 1, "").Nodes[0]
	backend := connectBackend(t, n)

	for _, c := range []struct {
		parameters string
		want       []int
	}{{"", []int{1, 2, 3}}, {"&keep=false", []int{1, 3}}} {
		a := newEventSource(t, "topic=app.news"+c.parameters).connect(n.Client)
		e2e.Publish(t, backend, "app.news", 1)
		a.awaitValue(1).disconnect()

		e2e.Publish(t, backend, "app.news", 2)
		a.connect(n.Client)
		e2e.Publish(t, backend, "app.news", 3)

		if got := shown(a.awaitValue(3).events, ""); !slices.Equal(got, c.want) {
			t.Errorf("with the parameters %q, got %v, want %v", c.parameters, got, c.want)
		}
	}
}

func TestEventSourceThatMayNotResumeGetsANotice(t *testing.T) {
	t.Parallel()
	for _, rule := range []string{`{uri: "", match: prefix, deny: subscribe}`, `{uri: "", match: prefix, deny: call}`} {
		text := strings.Replace(config, "rules: [", "rules: ["+rule+", ", 1)
		n := e2e.StartCluster(t, 1, "--config", testutil.TempFile(t, "node.yaml", text)).Nodes[0]
		backend := connectBackend(t, n)

		a := newEventSource(t, "topic=app.news").connect(n.Client)
		e2e.Publish(t, backend, "app.news", 1)
		expectNoLoss(t, a.awaitValue(1))

		a.connect(n.Client).await("gap", "not_resumed")
		newEventSource(t, "topic=app.news&keep=true").expectStatus(n.Client, http.StatusForbidden)
	}
}

// The subscriber resumes twice on a node that has not seen the first attempts.
func TestRetriesOfAThousandWriters(t *testing.T) {
	t.Parallel()
	const writers = 1000
	for _, crashes := range []bool{false, true} {
		c := startCluster(t, 3, "")
		publishAll := func(n *e2e.Node) {
			var group sync.WaitGroup
			for values := range slices.Chunk(upTo(writers), writers/20) {
				group.Go(func() {
					for _, v := range values {
						if _, err := (&sender{name: fmt.Sprint("sender-", v)}).post(n.Client, "app.chat", 1, v); err !=
							nil {
							t.Error(err)
						}
					}
				})
			}
			group.Wait()
		}
		a := newEventSource(t, "topic=app.chat").connect(c.Nodes[0].Client)
		publishAll(c.Nodes[0])
		for len(shown(a.events, "")) < writers {
			a.next()
		}

		a.connect(c.Nodes[2].Client).await("alive", "").await("alive", "")
		if crashes {
			c.Nodes[0].Kill()
		}
		a.connect(c.Nodes[2].Client)
		publishAll(c.Nodes[1])
		(&sender{name: "last"}).publish(t, c.Nodes[1].Client, "app.chat", 1, writers+1)

		got := shown(a.awaitValue(writers+1).events, "")
		if !slices.Equal(slices.Sorted(slices.Values(got)), upTo(writers+1)) {
			t.Errorf("crash %v: got %d events, want each of %d once", crashes, len(got), writers+1)
		}
		if len(a.lastID) > 2<<10 {
			t.Errorf("the id has %d bytes, want at most 2 KiB", len(a.lastID))
		}
		expectNoLoss(t, a)
	}
}

// valuesOf returns the retained values of a page that follows the guide, by topic.
func valuesOf(events []event) map[string]int {
	values := map[string]int{}
	for _, e := range events {
		switch {
		case e.isLoss():
			clear(values)
		case e.Cleared:
			delete(values, e.Topic)
		case e.kind == "message":
			values[e.Topic] = e.Args[0]
		}
	}
	return values
}

func TestPatternLosesValuesThatAreCleared(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		query  string
		topics int
		hasGap bool
	}{
		{"topic=app.state.&match=prefix", 100, false},
		{"topic=app..on&match=wildcard", 10, false},
		{"topic=app.state.&match=prefix", 500, true},
	} {
		n := startCluster(t, 1, "").Nodes[0]
		backend := connectBackend(t, n)
		topic := func(i int) string { return fmt.Sprintf("app.state.%d", i) }
		if strings.Contains(c.query, "wildcard") {
			topic = func(i int) string { return fmt.Sprintf("app.%d.on", i) }
		}
		clearValue := func(i int) {
			if _, err := backend.Call(t.Context(), "kleeblatt.retained.clear", client.Args(topic(i)), nil); err != nil {
				t.Fatal(err)
			}
		}
		for _, i := range upTo(c.topics) {
			options := &client.PublishOptions{Acknowledge: true, Retain: true}
			if _, err := backend.Publish(t.Context(), topic(i), client.Args(i), options); err != nil {
				t.Fatal(err)
			}
		}

		a := newEventSource(t, c.query+"&get_retained=true").connect(n.Client)
		awaitValues := func(want int) {
			for len(valuesOf(a.events)) != want {
				a.next()
			}
		}
		awaitValues(c.topics)
		e2e.Publish(t, backend, topic(3), 0) // its id follows the end of the retained events
		a.awaitValue(0).disconnect()

		clearValue(1)
		a.connect(n.Client)
		awaitValues(c.topics - 1)
		clearValue(2)
		awaitValues(c.topics - 2)

		values := valuesOf(a.events)
		if values[topic(1)] != 0 || values[topic(2)] != 0 {
			t.Errorf("%s: the page still has a cleared value", c.query)
		}
		if hasGap := slices.ContainsFunc(a.events, event.isLoss); hasGap != c.hasGap {
			t.Errorf("%s with %d values: got a gap notice: %v, want %v", c.query, c.topics, hasGap, c.hasGap)
		}
	}
}

func TestResumeRepeatsNoValue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		query string
		want  []int
	}{
		{"topic=app.state.1&topic=app.state.2", []int{1, 2, 9}},
		{"topic=app.state.&match=prefix", []int{1, 2, 3, 9}},
	} {
		n := startCluster(t, 1, "").Nodes[0]
		backend := connectBackend(t, n)
		for _, i := range upTo(3) {
			options := &client.PublishOptions{Acknowledge: true, Retain: true}
			if _, err := backend.Publish(
				t.Context(),
				fmt.Sprint("app.state.", i),
				client.Args(i),
				options,
			); err != nil {
				t.Fatal(err)
			}
		}

		a := newEventSource(t, c.query+"&get_retained=true").connect(n.Client).awaitValue(2)
		e2e.Publish(t, backend, "app.state.2", 9)
		a.awaitValue(9).connect(n.Client)

		// A cleared event takes as long as a correction, so it follows those that the resume causes.
		if _, err := backend.Call(
			t.Context(),
			"kleeblatt.retained.clear",
			client.Args("app.state.2"),
			nil,
		); err != nil {
			t.Fatal(err)
		}
		a.await("message", `"cleared":true`)

		a.events = a.events[:len(a.events)-1]
		a.expectExactly("", c.want...)
	}
}
