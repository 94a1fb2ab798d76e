package integration

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// The wall clock of a simtest.World starts in 1970.
const (
	today      = 56 * 365 * 24 * time.Hour
	yearsAhead = today + 5*365*24*time.Hour
)

type expiryWorld struct {
	*simtest.TenantWorld
}

// newExpiryWorld starts nodes with correct clocks. configure may be nil.
func newExpiryWorld(
	t *testing.T,
	retainFor time.Duration,
	configure func(*simnode.Config),
	names ...string,
) expiryWorld {
	w := expiryWorld{
		&simtest.TenantWorld{
			World:   simtest.NewWorld(t, 2),
			Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
		},
	}
	w.Skew = map[string]time.Duration{}
	w.Configure = func(c *simnode.Config) {
		c.RetainFor = retainFor
		if configure != nil {
			configure(c)
		}
	}
	for _, name := range names {
		w.add(name, today)
	}
	return w
}

func (w expiryWorld) add(name string, clock time.Duration) {
	w.Skew[name] = clock
	w.StartCluster(2, name)
	w.Advance(time.Second)
}

// retain publishes a value with further options.
func (w expiryWorld) retain(node int, topic, value, options string) {
	w.T.Helper()
	w.Join(node, "realm1").Must("[17,", `[16,1,{"acknowledge":true,"retain":true%s},%q,[%q]]`, options, topic, value)
}

func (w expiryWorld) clear(node int, topic string) string {
	c := w.Join(node, "realm1")
	got := c.Request(`[48,1,{},"kleeblatt.retained.clear",[%q]]`, topic)
	w.Advance(1100 * time.Millisecond)
	return got + c.Take()
}

var retainedValue = regexp.MustCompile(`(?m)^\[36,.*\["(\w+)"\]\]$`)

// expect checks the values that a new subscriber of all topics gets on each of the nodes.
func (w expiryWorld) expect(want string, nodes ...int) {
	w.T.Helper()
	for _, node := range nodes {
		c := w.Join(node, "realm1")
		var got []string
		for _, m := range retainedValue.FindAllStringSubmatch(
			c.Must("[33,", `[32,1,{"get_retained":true,"match":"prefix"},"t."]`), -1) {
			got = append(got, m[1])
		}
		c.Leave()
		if strings.Join(got, " ") != want {
			w.T.Errorf("at %v a subscriber on %s gets %q, want %q",
				time.Duration(w.Now), w.Nodes[node].Name(), got, want)
		}
	}
}

func (w expiryWorld) reconnect(node int) {
	w.SetPartitioned(w.Nodes[node], false)
	w.Advance(10 * time.Second)
}

// expectNothingLeft checks that the nodes hold no events and tombstones, and replicate none.
func (w expiryWorld) expectNothingLeft() {
	w.T.Helper()
	for _, n := range w.Nodes {
		if s := n.Cluster().Retention().Stats(); s.Events != 0 || s.Tombstones != 0 ||
			n.Realms().Retained.Used() != 0 || len(carried(n)) > 0 {
			w.T.Errorf("%s is left with %+v and carries %q", n.Name(), s, carried(n))
		}
	}
}

func carried(n *simtest.Node) (elements []string) {
	for _, e := range n.Cluster().Gossip().Elements(n.Name()) {
		if wire.IsRetained(e.Element) {
			elements = append(elements, e.Element)
		}
	}
	return elements
}

func TestRetainedEventsExpire(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Minute, nil, "a", "b")
	w.retain(0, "t.1", "realm", "")
	w.retain(1, "t.2", "capped", `,"x_retain_for":9007199254740992`)
	w.Join(1, "realm1").Must("[17,", `[16,1,{"acknowledge":true,"x_retain_for":5000},"t.3",["implied"]]`)
	w.retain(0, "t.4", "required", `,"x_retain_for":5000,"x_retain_required":true`)
	w.Advance(5*time.Second - time.Millisecond)
	w.expect("realm capped implied required", 0, 1)
	w.Advance(time.Millisecond)
	w.expect("realm capped", 0, 1)
	w.SetPartitioned(w.Nodes[1], true)
	w.Advance(51*time.Second - time.Millisecond)
	w.expect("realm capped", 0, 1)
	w.Advance(time.Millisecond)
	w.expect("", 0, 1)
	w.reconnect(1)
	w.expectNothingLeft()
}

func TestClearWhileANodeIsAway(t *testing.T) {
	t.Parallel()
	for _, retainFor := range []time.Duration{0, time.Hour} {
		w := newExpiryWorld(t, retainFor, nil, "a", "b", "c")
		w.retain(2, "t.1", "known", "")
		w.retain(2, "t.3", "other", "")
		w.SetPartitioned(w.Nodes[2], true)
		w.retain(2, "t.1", "filtered", `,"eligible_authrole":["anonymous"]`)
		w.retain(2, "t.2", "unknown", "")
		w.Advance(time.Second)
		for _, topic := range []string{"t.1", "t.2"} {
			if got := w.clear(0, topic); got != `[50,1,{"complete":false}]` {
				t.Errorf("clear returns %s", got)
			}
		}
		w.expect("other", 0, 1)
		w.Kill(w.Nodes[0]) // the tombstones outlive the node that wrote them
		w.SetMember(w.Nodes[1], w.Nodes[0], false)
		w.Advance(2 * time.Minute)
		w.expect("filtered unknown other", 2)
		w.reconnect(2)
		w.expect("other", 1, 2)
		w.retain(2, "t.1", "again", "")
		w.expect("again other", 1, 2)
	}
}

func TestEarlyExpiryHidesTheVersionOfAStaleNode(t *testing.T) {
	t.Parallel()
	for _, retainFor := range []time.Duration{0, 2 * time.Minute} {
		w := newExpiryWorld(t, retainFor, nil, "a", "b")
		w.retain(1, "t.1", "v1", "")
		w.SetPartitioned(w.Nodes[1], true)
		w.retain(0, "t.1", "v2", `,"x_retain_for":1000`)
		w.Advance(time.Minute)
		w.expect("", 0)
		w.expect("v1", 1)
		w.reconnect(1)
		w.add("c", today)
		w.expect("", 0, 1, 2)
		w.Advance(time.Minute)
		if retainFor != 0 {
			w.expectNothingLeft()
		}
	}
}

// The tombstone has gone by the time that the old events arrive.
func TestMergeRetainedRefusesWhatHasExpired(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Minute, nil, "a")
	w.retain(0, "t.1", "old", `,"exclude_me":false`) // the second world repeats the session ids
	old := carried(w.Nodes[0])[0]
	w.clear(0, "t.1")
	merge := func(w expiryWorld, want bool) {
		t.Helper()
		w.Nodes[0].Later(0, func() {
			if got := w.Nodes[0].Cluster().MergeRetained(old); got != want {
				t.Errorf("MergeRetained returns %v", got)
			}
		})
		w.Advance(time.Second)
	}
	merge(w, false)
	w.Advance(time.Minute)
	merge(w, false)
	w.expectNothingLeft()

	// On a node in 1970 it is current, is replicated, and loses to a new event.
	w = newExpiryWorld(t, time.Minute, nil)
	w.add("b", 0)
	merge(w, true)
	w.add("c", 0)
	w.expect("old", 0, 1)
	w.retain(0, "t.1", "new", "")
	w.add("d", today)
	w.expect("new", 0, 1, 2)
}

func TestNodeStartsWithAWrongClock(t *testing.T) {
	t.Parallel()
	for name, clock := range map[string]time.Duration{"1970": 0, "years ahead": yearsAhead} {
		for _, others := range [][]string{{"a"}, {"a", "b"}} {
			t.Run(fmt.Sprint(name, others), func(t *testing.T) {
				w := newExpiryWorld(t, time.Minute, nil, others...)
				wrong := len(others)
				w.retain(0, "t.1", "before", "")
				w.retain(0, "t.2", "replaced", "")
				w.Advance(19 * time.Second)
				w.add("wrong", clock)
				w.expect("before replaced", 0, wrong)
				w.retain(wrong, "t.2", "wrong", "")
				w.retain(wrong, "t.3", "short", `,"x_retain_for":5000`)
				w.retain(wrong, "t.4", "replaced", "")
				w.retain(0, "t.4", "after", "")
				w.Advance(4 * time.Second)
				w.expect("before wrong short after", 0, wrong)
				w.Advance(2 * time.Second)
				// without a majority, the new events age only once a third clock decides
				if clock == yearsAhead && len(others) == 1 {
					w.Advance(40 * time.Second)
					w.expect("wrong short after", 0, wrong)
					w.add("third", today)
					w.Advance(55 * time.Second)
					w.expect("wrong after", 0, wrong)
					w.Advance(10 * time.Second)
					w.expect("", 0, wrong)
					return
				}
				w.expect("before wrong after", 0, wrong)
				w.SetPartitioned(w.Nodes[wrong], true)
				w.Advance(32 * time.Second)
				w.expect("wrong after", 0, wrong)
				w.Advance(20 * time.Second)
				w.expect("", 0, wrong)
			})
		}
	}
}

// The node serves alone at first, so it refuses its peers' events until it has read their clocks.
func TestLoneNodeYearsAheadJoins(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Hour, nil, "a", "b")
	w.retain(0, "t.1", "kept", "")
	w.Skew["c"] = yearsAhead
	w.Start("c", 2)
	w.Advance(time.Minute)
	w.expect("", 2)
	w.StartCluster(2)
	w.Advance(5 * time.Second)
	w.expect("kept", 0, 1, 2)
}

func TestClockOfASingleNodeJumps(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Hour, nil, "a")
	w.retain(0, "t.1", "kept", "")
	for _, clock := range []time.Duration{yearsAhead, today, 0, today, yearsAhead} {
		w.Skew["a"] = clock
		w.expect("kept", 0)
		w.Advance(5 * time.Minute)
		w.expect("kept", 0)
	}
	w.Advance(6 * time.Minute) // the new time has lasted
	w.expect("", 0)
}

func TestClearAndTestaments(t *testing.T) {
	t.Parallel()
	for want, endsFirst := range map[string]bool{"": true, "offline": false} {
		w := newExpiryWorld(t, 2*time.Minute, nil, "a", "b")
		device := w.Join(1, "realm1")
		const add = `[48,1,{},"wamp.session.add_testament",["t.1",["offline"],{}],{"publish_options":{"retain":true%s}}]`
		device.Must("cannot have x_retain_for", add, `,"x_retain_for":1000`)
		device.Must("[50,", add, "")
		w.Advance(time.Second)
		if endsFirst { // the testament fires after the clear
			w.Kill(w.Nodes[1])
			w.SetMember(w.Nodes[0], w.Nodes[1], false)
			w.Advance(time.Second)
		}
		w.clear(0, "t.1")
		if !endsFirst {
			device.Leave()
		}
		w.Advance(time.Minute)
		w.expect(want, 0)
		w.Advance(61 * time.Second)
		w.expect("", 0)
	}
}

func TestTombstonesHaveTheirOwnBudget(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, func(c *simnode.Config) {
		c.Config = func(c *config.Config) {
			c.Limits.RetainedEvents = 2
			c.Limits.RetainedTombstones = 2
		}
	}, "a", "b")
	w.retain(0, "t.1", "one", `,"x_retain_for":1000`)
	w.retain(0, "t.2", "two", "")
	w.clear(1, "t.2")
	w.retain(0, "t.3", "three", "")
	w.retain(1, "t.4", "four", "")
	w.expect("three four", 0, 1)
	for _, topic := range []string{"t.3", "t.3"} { // the first takes the place of the tombstone of t.1
		if got := w.clear(0, topic); got != "[50,1,{}]" {
			t.Errorf("clear of %s returns %s", topic, got)
		}
	}
	if got := w.clear(0, "t.4"); !strings.Contains(got, "wamp.error.unavailable") ||
		!strings.Contains(got, "limits.retained_tombstones") {
		t.Errorf("clear at the limit returns %s", got)
	}
	w.expect("four", 0, 1)
	if s := w.Nodes[0].Cluster().Retention().Stats(); s.Tombstones != 2 ||
		s.Limited[route.LimitRetainedTombstones] != 2 {
		t.Errorf("got %+v", s)
	}
}

func TestTombstonesHaveAMemoryBudget(t *testing.T) {
	t.Parallel()
	w := simtest.NewTenantWorld(t, smallBudgets, "a")
	const clear = `[48,1,{},"kleeblatt.retained.clear",["t.%d"]]`
	if n := w.Join(0, "tenant.a").Fill("limits.retained_tombstones", clear); n < 500 || n > 1000 {
		t.Errorf("%d tombstones fit", n)
	}
	other := w.Join(0, "realm1")
	other.Must("[50,", clear, 1)
	checkUsable(other, "com.a")
}

// listAll returns the topics of all pages.
func listAll(c *simtest.Tenant, prefix string, limit int) (topics []string) {
	c.World.T.Helper()
	for after := "null"; ; {
		var result []json.RawMessage
		var pages []struct {
			Events []struct{ Topic string }
			Next   json.RawMessage
		}
		got := c.Must("[50,", `[48,1,{},"kleeblatt.retained.list",[%q],{"limit":%d,"after":%s}]`, prefix, limit, after)
		if json.Unmarshal([]byte(got), &result) != nil || json.Unmarshal(result[3], &pages) != nil ||
			len(pages[0].Events) > limit {
			c.World.T.Fatalf("got %s", got)
		}
		for _, e := range pages[0].Events {
			topics = append(topics, e.Topic)
		}
		after = string(pages[0].Next)
		if after == "null" {
			return topics
		}
	}
}

func TestListRetained(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, 0, nil, "a", "b")
	c := w.Join(0, "realm1")
	var want []string
	for i := range 40 {
		want = append(want, fmt.Sprintf("t.%02d", i))
		c.Request(`[16,1,{"retain":true},%q,[1]]`, want[i])
	}
	w.retain(1, "u.1", "elsewhere", `,"x_retain_for":60000`)
	w.retain(1, "t.private", "filtered", `,"eligible_authid":["joe"]`)
	w.clear(1, "t.39")
	for _, limit := range []int{1, 7, 39, 1000} {
		if got := listAll(c, "t.", limit); !slices.Equal(got, want[:39]) {
			t.Errorf("limit %d: got %q", limit, got)
		}
	}
	c.Must(`"timestamp":"2025-12-18T00:00:03.000Z","expires":"2025-12-18T00:01:03.000Z"`,
		`[48,1,{},"kleeblatt.retained.list",["u."]]`)
	c.Must(`"expires":null`, `[48,1,{},"kleeblatt.retained.list"]`)
	for call, want := range map[string]string{
		`list",[1]`: "invalid_argument", `list",["a b"]`: "invalid_uri", `list",[],{"limit":1001}`: "from 1 to 1000",
		`list",[],{"after":1}`: "after is 1",
		`clear",[]`:            "invalid_argument", `clear",["t."]`: "invalid_uri", `clear",["wamp.x"]`: "invalid_uri",
	} {
		c.Must(want, `[48,1,{},"kleeblatt.retained.%s]`, call)
	}
}

func TestRetainedRights(t *testing.T) {
	t.Parallel()
	rules, err := auth.NewRules([]auth.Rule{
		{URI: "t.open.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Subscribe)},
		{URI: "t.open.secret", Deny: auth.ActionsOf(auth.Subscribe)},
		{URI: "u.{authid}", Template: true, Allow: auth.ActionsOf(auth.Subscribe)},
		{URI: "t.mine", Allow: auth.ActionsOf(auth.Publish)},
	})
	if err != nil {
		t.Fatal(err)
	}
	w := newExpiryWorld(t, 0, func(c *simnode.Config) {
		if c.Name == "restricted" {
			c.Rules = rules
		}
	}, "a", "restricted")
	for _, topic := range []string{"t.mine", "t.open.1", "t.open.secret", "t.other"} {
		w.retain(0, topic, topic[strings.LastIndex(topic, ".")+1:], "")
	}
	user, welcome := w.Hello(1, "realm1")
	inbox := "u." + regexp.MustCompile(`"authid":"([^"]+)"`).FindStringSubmatch(welcome)[1]
	w.retain(0, inbox, "own", "")
	w.retain(0, "u.other", "foreign", "")
	if got := listAll(user, "", 1); !slices.Equal(got, []string{"t.open.1", inbox}) {
		t.Errorf("the restricted role lists %q", got)
	}
	if got := w.clear(1, "t.open.1"); !strings.Contains(got, wamp.ErrNotAuthorized) {
		t.Errorf("clear without the right to publish returns %s", got)
	}
	w.clear(1, "t.mine")
	w.expect("1 secret other", 0)

	// An authorizer decides where no rule applies.
	reloadRealmsTo(w, 1, route.RealmConfig{Name: "auth"},
		route.RealmConfig{Name: "realm1", Roles: map[string]*route.RoleConfig{
			auth.RoleAnonymous: {Rules: rules, Authorizer: &route.Authorizer{Procedure: "ask", Realm: "auth"}},
		}})
	reloadRealmsTo(w, 0, route.RealmConfig{Name: "auth"}, route.RealmConfig{Name: "realm1"})
	authorizer := w.Join(0, "auth")
	c := w.Join(1, "realm1")
	authorizer.Must("[65,", `[64,1,{},"ask"]`)
	for i, step := range []struct{ call, asked, decision, want string }{
		{
			`list",["t."]`, `"t.","subscribe",{"match":"prefix"}`, "true",
			`^[^.]*"t.open.1"[^}]*},{"topic":"t.other"[^}]*}\],`,
		},
		{`list",["t."]`, `"t.","subscribe",{"match":"prefix"}`, "false", `^[^.]*"t.open.1"[^}]*}\],`},
		{`list",["t."]`, `"t.","subscribe",{"match":"prefix"}`, "7", wamp.ErrAuthorizationFailed},
		{`clear",["t.other"]`, `"t.other","publish"`, "false", wamp.ErrNotAuthorized},
		{`clear",["t.other"]`, `"t.other","publish"`, "true", `^\[50,`},
	} {
		c.Request(`[48,1,{},"kleeblatt.retained.%s]`, step.call)
		asked := authorizer.Take()
		authorizer.Request(`[70,%d,{},[%s]]`, i+1, step.decision)
		if got := c.Take(); !strings.Contains(asked, step.asked) || !regexp.MustCompile(step.want).MatchString(got) {
			t.Errorf("%+v: the authorizer gets %s, and the caller %s", step, asked, got)
		}
	}
}

func reloadRealmsTo(w expiryWorld, node int, realms ...route.RealmConfig) {
	n := w.Nodes[node]
	n.Later(0, func() { n.Cluster().ReloadRealms(realms, nil, nil) })
	w.Run()
}

// A node holds the events of a realm before it serves it, and learns its retain_for only then.
func TestRetainForOfAnAddedRealm(t *testing.T) {
	t.Parallel()
	w := newExpiryWorld(t, time.Minute, func(c *simnode.Config) {
		if c.Name == "b" {
			c.Realms = []string{"other"}
			c.RetainFor = 0
		}
	}, "a", "b")
	w.retain(0, "t.1", "kept", "")
	reloadRealmsTo(w, 1, route.RealmConfig{Name: "realm1", RetainFor: time.Minute})
	w.expect("kept", 1)
	w.Advance(time.Minute)
	w.expectNothingLeft()
}
