package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
)

// configWorld has a backend on node a, which has retained "old" on config.1, and a device on node
// b.
type configWorld struct {
	*simtest.TenantWorld
	backend, device *simtest.Tenant
}

func newConfigWorld(t *testing.T) *configWorld {
	w := &configWorld{TenantWorld: simtest.NewTenantWorld(t, nil, "a", "b")}
	w.backend = w.Join(0, "realm1")
	w.device = w.Join(1, "realm1")
	w.retain("old")
	w.Advance(time.Second)
	return w
}

func (w *configWorld) retain(value string) {
	w.backend.Request(`[16,1,{"retain":true},"config.1",[%q]]`, value)
}

var eventPattern = regexp.MustCompile(`(?m)^\[36,\d+,\d+,(\{.*\}),\["(\w+)"\]\]$`)

// expectValues checks the events among the messages. An asterisk marks a retained event.
func (w *configWorld) expectValues(messages, want string) {
	w.T.Helper()
	var values []string
	for _, event := range eventPattern.FindAllStringSubmatch(messages, -1) {
		if strings.Contains(event[1], `"retained":true`) {
			event[2] += "*"
		}
		values = append(values, event[2])
	}
	if got := strings.Join(values, " "); got != want {
		w.T.Errorf("the device gets %q, want %q", got, want)
	}
}

func TestValueRetainedWhileSubscribingArrives(t *testing.T) {
	t.Parallel()

	// Without x_barrier 0, the responses would wait for the held link.
	const exact = `[32,1,{"get_retained":true,"x_barrier":0},"config.1"]`
	const prefix = `[32,1,{"get_retained":true,"match":"prefix","x_barrier":0},"config."]`
	for name, test := range map[string]struct {
		subscribe    string
		handlerCount int
		delay        time.Duration
		want         string
	}{
		"exact":        {exact, 1, 0, "new*"},
		"pattern":      {prefix, 1, 0, "new*"},
		"stalled link": {exact, 1, 20 * time.Second, "new*"},
		"two handlers": {exact, 2, 0, "new"}, // without x_corrections, a retained event reaches only one
	} {
		t.Run(name, func(t *testing.T) {
			w := newConfigWorld(t)
			w.Hold("a", "b")
			w.retain("new")
			for range test.handlerCount {
				w.expectValues(w.device.Request("%s", test.subscribe), "old*")
			}

			w.Advance(test.delay)
			w.Release("a", "b")
			w.Advance(10 * time.Second)
			w.expectValues(w.device.Take(), test.want)

			w.retain("next")
			w.Advance(time.Minute)
			w.expectValues(w.device.Take(), "next")
		})
	}
}

func TestCorrectionsRespectSubscribersAndFilters(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ subscribeOptions, publishOptions string }{
		"without get_retained": {`{}`, `{"retain":true}`},
		"not eligible":         {`{"get_retained":true,"x_barrier":0}`, `{"retain":true,"eligible_authid":["other"]}`},
	} {
		t.Run(name, func(t *testing.T) {
			w := newConfigWorld(t)
			w.Hold("a", "b")
			w.backend.Request(`[16,1,%s,"config.1",["new"]]`, test.publishOptions)
			w.device.Request(`[32,1,%s,"config.1"]`, test.subscribeOptions)
			w.Release("a", "b")
			w.Advance(time.Minute)
			w.expectValues(w.device.Take(), "")
		})
	}
}

// The next session takes the same slot, and does not request retained events.
func TestCorrectionsEndWithTheirSession(t *testing.T) {
	t.Parallel()
	w := newConfigWorld(t)
	w.Hold("a", "b")
	w.retain("new")
	w.device.Request(`[32,1,{"get_retained":true},"config.1"]`)
	w.device.Leave()

	next := w.Join(1, "realm1")
	next.Request(`[32,1,{},"config.1"]`)
	w.Release("a", "b")
	w.Advance(time.Minute)
	w.expectValues(next.Take(), "")
}

// valueWorld has a page on each of two nodes, and a backend on each.
type valueWorld struct {
	*configWorld
	pages, backends [2]*simtest.Tenant
}

func newValueWorld(t *testing.T, subscribeOptions string) *valueWorld {
	w := &valueWorld{configWorld: &configWorld{TenantWorld: simtest.NewTenantWorld(t, nil, "a", "b")}}
	for node := range 2 {
		w.backends[node] = w.Join(node, "realm1")
		w.pages[node] = w.Join(node, "realm1")
		w.pages[node].Request(`[32,1,%s,"switch"]`, subscribeOptions)
	}

	w.Advance(time.Second)
	for _, page := range w.pages {
		page.Take()
	}
	return w
}

// race retains "lost" on node a and then "won" on node b, before either node knows of the other's
// value.
func (w *valueWorld) race(publishers [2]*simtest.Tenant, options string) {
	w.Hold("a", "b")
	w.Hold("b", "a")
	publishers[0].Send(fmt.Appendf(nil, `[16,2,%s,"switch",["lost"]]`, options))
	w.Advance(10 * time.Millisecond)
	publishers[1].Send(fmt.Appendf(nil, `[16,2,%s,"switch",["won"]]`, options))

	w.Release("a", "b")
	w.Release("b", "a")
	w.Advance(time.Minute)
}

// Node b receives the event, but applies no table change of a node that it has hidden.
func TestValueOverAOneWayLinkIsNotCorrected(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{"get_retained":true}`)
	a, b := w.Nodes[0], w.Nodes[1]
	w.Hold("b", "a")
	w.Advance(3 * time.Second)
	w.SetMember(b, a, false)

	w.backends[0].Send([]byte(`[16,2,{"retain":true},"switch",["on"]]`))
	w.Advance(2 * time.Second)
	w.SetMember(b, a, true)
	w.Release("b", "a")
	w.Advance(time.Minute)

	w.expectValues(w.pages[1].Take(), "on")
}

func TestRaceEndsWithTheRetainedValue(t *testing.T) {
	t.Parallel()
	const retain = `{"retain":true}`
	for name, test := range map[string]struct{ subscribe, publish, want string }{
		"get_retained":  {`{"get_retained":true}`, retain, "won lost won*"},
		"x_corrections": {`{"x_corrections":true}`, retain, "won lost won*"},
		"x_newest":      {`{"get_retained":true,"x_newest":5000}`, retain, "won won*"},
		"filter":        {`{"get_retained":true}`, `{"retain":true,"exclude":[1]}`, "won lost won*"},
		"not eligible":  {`{"get_retained":true}`, `{"retain":true,"eligible":[1]}`, ""},
		"plain":         {`{}`, retain, "won lost"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newValueWorld(t, test.subscribe)

			w.race(w.backends, test.publish)

			w.expectValues(w.pages[1].Take(), test.want)
			if got := w.pages[0].Take(); strings.Contains(got, "x_correction") {
				t.Errorf("the page that got the winner last has a correction: %s", got)
			}
		})
	}
}

func TestWinningPublisherGetsItsValueBack(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{"get_retained":true}`)

	w.race(w.pages, `{"retain":true}`)

	w.expectValues(w.pages[0].Take(), "won")
	w.expectValues(w.pages[1].Take(), "lost won*")
}

func TestValueOfALongPartitionArrives(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{"get_retained":true}`)
	w.backends[0].Request(`[16,2,{"retain":true},"switch",["old"]]`)
	w.Advance(time.Second)

	w.SetPartitioned(w.Nodes[1], true)
	w.Advance(5 * time.Minute)
	w.backends[0].Request(`[16,3,{"retain":true},"switch",["new"]]`)
	w.Advance(5 * time.Minute)
	w.SetPartitioned(w.Nodes[1], false)
	w.Advance(time.Minute)

	w.expectValues(w.pages[0].Take(), "old new")
	w.expectValues(w.pages[1].Take(), "old new*")
}

// No time passes between the publications, and the clock of node a is ahead.
func TestLaterAcknowledgedValueWins(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{"get_retained":true}`)
	w.Skew = map[string]time.Duration{"a": time.Second}

	for node, value := range []string{"first", "second"} {
		w.backends[node].Must("[17,", `[16,2,{"retain":true,"acknowledge":true},"switch",[%q]]`, value)
	}
	w.Advance(time.Minute)

	for node, page := range w.pages {
		w.expectValues(page.Take(), "first second")
		w.expectValues(w.Join(node, "realm1").Request(`[32,1,{"get_retained":true},"switch"]`), "second*")
	}
}

// The event "second" waits for its x_newest interval when the page replaces it.
func TestWaitingEventDoesNotFollowTheOwnValue(t *testing.T) {
	t.Parallel()
	w := newValueWorld(t, `{"get_retained":true,"x_newest":5000}`)
	w.backends[0].Request(`[16,2,{"retain":true},"switch",["first"]]`)
	w.backends[0].Request(`[16,3,{"retain":true},"switch",["second"]]`)
	w.Advance(time.Second)

	w.pages[0].Send([]byte(`[16,2,{"retain":true},"switch",["own"]]`))
	w.Advance(time.Minute)

	w.expectValues(w.pages[0].Take(), "first")
	w.expectValues(w.pages[1].Take(), "first own")
}

// The dashboards of two realms follow the same topic. The worker has had no follower in between.
func TestCorrectionsStayInTheirRealm(t *testing.T) {
	t.Parallel()
	w := newConfigWorld(t)
	follow := func(realm string) *simtest.Tenant {
		dashboard := w.Join(1, realm)
		dashboard.Request(`[32,1,{"get_retained":true},"status"]`)
		return dashboard
	}
	follow("tenant.a").Leave()
	w.Advance(time.Second)
	dashboards := []*simtest.Tenant{follow("tenant.a"), follow("tenant.b")}
	follow("tenant.c").Leave()

	w.SetPartitioned(w.Nodes[1], true)
	w.Advance(5 * time.Minute)
	for _, name := range []string{"a", "b", "c"} {
		w.Join(0, "tenant."+name).Request(`[16,2,{"retain":true},"status",[%q]]`, name)
	}
	w.SetPartitioned(w.Nodes[1], false)
	w.Advance(time.Minute)

	w.expectValues(dashboards[0].Take(), "a*")
	w.expectValues(dashboards[1].Take(), "b*")
}

// The clock of node a is ahead, and node c publishes before it has heard of a's value.
func TestKeptFollowerGetsAConcurrentValue(t *testing.T) {
	t.Parallel()
	w := &configWorld{TenantWorld: simtest.NewTenantWorld(t, nil, "a", "b", "c")}
	w.Skew = map[string]time.Duration{"a": time.Minute}
	w.Hold("a", "c")
	w.Join(0, "realm1").Send([]byte(`[16,1,{"retain":true},"switch",["won"]]`))
	w.Advance(10 * time.Millisecond)

	kept, ordinary := w.Join(1, "realm1"), w.Join(1, "realm1")
	kept.Send([]byte(`[32,1,{"x_keep":true},"kleeblatt.session.on_position"]`))
	kept.Send([]byte(`[48,2,{},"kleeblatt.session.resume",[null,[],[]]]`))
	w.Advance(50 * time.Millisecond)
	kept.Send([]byte(`[32,3,{"x_keep":true,"get_retained":true},"switch"]`))
	ordinary.Send([]byte(`[32,1,{"get_retained":true},"switch"]`))
	w.Advance(100 * time.Millisecond)

	w.Join(2, "realm1").Send([]byte(`[16,1,{"retain":true},"switch",["lost"]]`))
	w.Advance(10 * time.Millisecond)
	w.Release("a", "c")
	w.Advance(time.Minute)

	w.expectValues(kept.Take(), "won* lost won*")
	w.expectValues(ordinary.Take(), "won*")
}
