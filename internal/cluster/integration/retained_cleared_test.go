package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// followingPage is a client with x_stored_value that follows the topics below "t.".
type followingPage struct {
	*simtest.Tenant
	world    expiryWorld
	versions map[string]float64 // of its values, by topic
}

func (w expiryWorld) openPage(node int, realm string) *followingPage {
	p := &followingPage{world: w, versions: map[string]float64{}}
	p.connect(node, realm)
	return p
}

func (p *followingPage) connect(node int, realm string) {
	p.join(node, realm)
	p.Send([]byte(`[32,1,{"get_retained":true,"x_corrections":true,"match":"prefix"},"t."]`))
	p.world.Advance(time.Second)
}

func (p *followingPage) join(node int, realm string) {
	w := p.world
	w.Join(node, realm).Leave() // makes the world collect the messages of the node's clients
	loop := w.Nodes[node].Loops[1]
	p.Tenant = &simtest.Tenant{Client: loop.Connect(wamp.JSON, 1<<24)}
	w.Clients[loop][p.Conn] = p.Tenant

	p.Must("[2,", `[1,%q,{"roles":{"publisher":{},"subscriber":{"features":{"x_stored_value":true}}}}]`, realm)
}

func (p *followingPage) reportMissing(topic string) {
	p.Send(fmt.Appendf(nil, `[32,2,{"match":"prefix","x_missing":[%q]},"t."]`, topic))
}

// expect waits for the corrections, and checks the new events. A cleared event is "cleared", or
// "outdated" if the page has a newer value.
func (p *followingPage) expect(want string) {
	p.world.T.Helper()
	p.world.Advance(3 * time.Second)

	var got []string
	for line := range strings.Lines(p.Take()) {
		var m []any
		if json.Unmarshal([]byte(line), &m) != nil || m[0] != float64(wamp.Event) {
			continue
		}

		details := m[3].(map[string]any)
		topic := details["topic"].(string)
		version := details["_ver"].(float64)
		switch {
		case details["_cleared"] != true:
			p.versions[topic] = version
			got = append(got, m[4].([]any)[0].(string))
		case version < p.versions[topic]:
			got = append(got, "outdated")
		default:
			got = append(got, "cleared")
		}
	}

	if strings.Join(got, " ") != want {
		p.world.T.Errorf("the page gets %q, want %q", got, want)
	}
}

func TestPageLearnsThatItsValueIsGone(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		retainFor time.Duration
		options   string
		clears    bool
	}{
		"clear":        {clears: true},
		"x_retain_for": {options: `,"x_retain_for":10000`},
		"retain_for":   {retainFor: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w := newExpiryWorld(t, test.retainFor, nil, "a", "b")
			open := w.openPage(1, "realm1")
			away := w.openPage(1, "realm1")
			other := w.Join(1, "realm1")
			other.Request(`[32,1,{"get_retained":true,"x_corrections":true},"t.1"]`)
			w.retain(0, "t.1", "on", test.options)
			open.expect("on")
			away.expect("on")
			away.Leave()
			other.Take()

			if test.clears {
				w.clear(0, "t.1")
			}
			w.Advance(5 * time.Second)

			open.expect("cleared")
			if got := other.Take(); got != "" {
				t.Errorf("a client without x_stored_value gets %s", got)
			}

			away.connect(0, "realm1")
			away.expect("")
			away.reportMissing("t.1")
			away.expect("cleared")
		})
	}
}

func TestNodeThatIsBehindClearsNoValue(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		retainFor   time.Duration
		hasOldClear bool
		want        string
	}{
		"no tombstone":  {},
		"old tombstone": {hasOldClear: true, want: "outdated"},
		"retain_for":    {retainFor: time.Hour, want: "outdated"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newExpiryWorld(t, test.retainFor, nil, "a", "b", "c")
			if test.hasOldClear {
				w.clear(0, "t.1")
			}
			page := w.openPage(0, "realm1")
			w.SetPartitioned(w.Nodes[2], true)
			w.Advance(time.Minute)
			w.retain(0, "t.1", "on", "")
			page.expect("on")

			page.Leave()
			page.connect(2, "realm1")
			page.reportMissing("t.1")
			page.expect(test.want)

			// The page's node gets only the tombstone of this value.
			w.clear(0, "t.1")
			w.reconnect(2)
			page.expect("cleared")
		})
	}
}

func TestClearedEventRevealsNoTopic(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, nil, "a")
	page := w.openPage(0, "realm1")
	w.retain(0, "t.private", "secret", `,"eligible_authid":["ann"]`)
	w.retain(0, "unsubscribed", "secret", "")

	w.clear(0, "t.private")
	w.clear(0, "unsubscribed")
	page.reportMissing("unsubscribed")

	page.expect("")
}

func TestPageGetsItsOwnValueWhenTheTopicIsQuiet(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, nil, "a")
	page := w.openPage(0, "realm1")

	for _, value := range []string{"first", "second"} {
		page.Send(fmt.Appendf(nil, `[16,2,{"retain":true},"t.1",[%q]]`, value))
	}
	page.expect("second")

	page.Send([]byte(`[32,3,{"get_retained":true,"match":"prefix"},"t."]`))
	page.expect("second")
}

func TestClearInAFreedRealmReachesThePage(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, func(c *simnode.Config) { c.Realms = []string{"realm1", "tenant.*"} }, "a")
	backend := w.Join(0, "tenant.1")
	backend.Must("[17,", `[16,1,%s,"t.1",["on"]]`, retainAndAck)
	backend.Request(`[48,2,{},"kleeblatt.retained.clear",["t.1"]]`)
	backend.Leave()

	w.Advance(10 * time.Minute)
	if open, _ := w.Nodes[0].Realms().Templated(); open != 0 {
		t.Fatalf("%d realms are still open", open)
	}

	page := w.openPage(0, "tenant.1")
	page.reportMissing("t.1")
	page.expect("cleared")
}

func TestMissingValueIsCheckedAtTheSubscriptionLimit(t *testing.T) {
	t.Parallel()
	limit := func(c *simnode.Config) { c.Config = func(c *config.Config) { c.Limits.SubscriptionsPerSession = 1 } }
	w := newExpiryWorld(t, 0, limit, "a")
	w.clear(0, "t.1")
	page := w.openPage(0, "realm1")
	page.Must("limits.subscriptions", `[32,3,{},"other"]`)

	page.reportMissing("t.1")

	page.expect("cleared")
}

// The page skips the older value of its next node, and lists the topic as missing.
func TestOlderValueIsCorrectedOnlyIfTheNewerOneIsLost(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		endPartition func(w expiryWorld)
		want         string
	}{
		"the partition heals": {func(w expiryWorld) { w.reconnect(0) }, "new"},
		"the node crashes":    {func(w expiryWorld) { w.Kill(w.Nodes[0]) }, "old"},
		"the node stays away": {func(w expiryWorld) { w.Advance(30 * time.Second) }, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newExpiryWorld(t, 0, nil, "a", "b", "c")
			w.retain(1, "t.1", "old", "")
			w.SetPartitioned(w.Nodes[0], true)
			w.Advance(10 * time.Second)
			w.retain(0, "t.1", "new", "")

			page := w.openPage(1, "realm1")
			page.expect("old")
			page.reportMissing("t.1")
			page.expect("")

			test.endPartition(w)
			w.Advance(10 * time.Second)
			page.expect(test.want)
		})
	}
}

// After a partition, a queued event arrives from one node, and its tombstone later from another.
func TestLateTombstoneClearsADelayedValue(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, nil, "a", "b", "c")
	page := w.openPage(2, "realm1")
	a, b, c := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	w.SetPartitioned(c, true)
	w.SetMember(c, a, false)
	w.SetMember(c, b, false)
	w.retain(0, "t.1", "on", "")
	w.clear(0, "t.1")
	w.clear(1, "t.1") // replaces the tombstone of node a
	w.Advance(2 * time.Second)

	w.SetPartitioned(b, true)
	w.SetMember(c, a, true)
	w.reconnect(2)
	page.expect("on")

	w.reconnect(1)
	page.expect("cleared")
}

// The page's node lacks any value, and gets an older one before the page's own.
func TestPartialHealTakesNoPageBack(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, nil, "a", "b", "c")
	a, b, c := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	w.SetPartitioned(c, true)
	w.Advance(time.Minute)
	w.retain(0, "t.1", "old", "")
	w.SetPartitioned(b, true)
	w.retain(1, "t.1", "new", "")

	page := w.openPage(2, "realm1")
	page.reportMissing("t.1")
	w.SetMember(c, a, true)
	w.reconnect(2)
	page.expect("")

	w.reconnect(1)
	page.expect("new")
}
