package tables

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"pgregory.net/rapid"
)

// eventListener is a directory with a subscriber to all session events in realm r.
type eventListener struct {
	t interface {
		Helper()
		Fatalf(string, ...any)
	}
	d      *Directory
	there  map[uint64]bool // sessions, according to the events
	online map[string]bool // users, according to the events
	heard  []string        // recent events, except those about users
	users  []string        // recent events about users
}

func newEventListener(t interface {
	Helper()
	Fatalf(string, ...any)
}, local bool) *eventListener {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"}, route.RealmConfig{Name: "quiet"})
	if err != nil {
		t.Fatalf("cannot create the realms: %v", err)
	}
	subscribe(realms, topics.Key{Match: wamp.Prefix})
	return &eventListener{
		t:      t,
		d:      NewDirectory(DirectoryConfig{Realms: realms, DisableReplication: local}),
		there:  map[uint64]bool{},
		online: map[string]bool{},
	}
}

// subscribe makes these the only subscriptions of realm r.
func subscribe(realms *route.Realms, to ...topics.Key) {
	all := new(topics.Index)
	for i, k := range to {
		all = all.WithWorker(k, uint64(i+1), 0, true)
	}
	realms.Get("r").Cell.Store(&route.Snapshot{Broker: all, Dealer: new(procedures.Index)})
}

// listen consumes all pending events, and checks that each session's joins and leaves alternate.
func (e *eventListener) listen() []string {
	e.t.Helper()
	for {
		b, ok := e.d.NextEvent(1)
		if !ok {
			break
		}
		var f wire.Frame
		if err := f.Parse(b); err != nil || !f.Kind.Publishes() || string(f.Realm) != "r" || !wamp.ValidID(f.ID) {
			e.t.Fatalf("an event is %x: %v", b, err)
		}
		args, _ := codec.ReadPayload(f.Serializer, f.Payload)
		switch string(f.URI) {
		case topicJoin:
			id, _ := args[0].(codec.Dict)[0].Value.(uint64)
			if e.there[id] {
				e.t.Fatalf("session %d joins twice", id)
			}
			e.there[id] = true
			e.heard = append(e.heard, fmt.Sprint("+", id))
		case topicLeave:
			id, _ := args[0].(uint64)
			if !e.there[id] {
				e.t.Fatalf("session %d left without having joined", id)
			}
			delete(e.there, id)
			e.heard = append(e.heard, fmt.Sprint("-", id))
		case TopicOnline, TopicOffline:
			name := args[0].(string)
			on := string(f.URI) == TopicOnline
			if e.online[name] == on {
				e.t.Fatalf("%s: %s, and was so before", f.URI, name)
			}
			e.online[name] = on
			e.users = append(e.users, map[bool]string{true: "+", false: "-"}[on]+name)
		default:
			e.heard = append(e.heard, fmt.Sprintf("%s%v", f.URI, args))
		}
	}
	watched := e.heard
	e.heard = nil
	return watched
}

func testSession(id uint64) string {
	return string(wire.AppendSession(nil, "r", id,
		&auth.Principal{AuthID: fmt.Sprint("u", id), AuthRole: fmt.Sprint("role", id%3)}))
}

// Under random session and node changes, each session's joins and leaves alternate. The
// subscriber's view matches the directory, which matches a plain set per node.
func TestSessionJoinsAndLeavesAlternate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := newEventListener(t, false)
		own := map[uint64]bool{} // local sessions that are visible
		flying := []Effect{}     // proposals that the Replicator has not applied yet
		parts := [3]map[uint64]bool{nil, {}, {}}
		known := [3]map[uint64]bool{nil, {}, {}}
		shown := [3]bool{}
		next := uint64(0)
		id := func(node uint64) uint64 {
			next++
			return next*4 + node
		}
		pick := func(m map[uint64]bool) (uint64, bool) {
			if len(m) == 0 {
				return 0, false
			}
			return rapid.SampledFrom(slices.Sorted(maps.Keys(m))).Draw(t, "session"), true
		}
		var open []uint64 // own sessions that have not left
		node := rapid.IntRange(1, 2)
		notifyAll := func(n int) {
			for _, s := range slices.Sorted(maps.Keys(parts[n])) {
				if err := e.d.RemoteAdd(route.NodeSlot(n), testSession(s)); err != nil {
					t.Fatal(err)
				}
			}
			e.d.Reached(route.NodeSlot(n))
			known[n] = maps.Clone(parts[n])
		}
		inFlight := func(s uint64) bool {
			return slices.ContainsFunc(flying, func(f Effect) bool { return f.Op.Element == testSession(s) })
		}
		check := func() {
			e.listen()
			want := maps.Clone(own)
			for _, k := range known[1:] {
				maps.Copy(want, k)
			}
			if !maps.Equal(want, e.there) {
				t.Fatalf("the subscriber's view is %v, want %v", e.there, want)
			}
			q := &route.Query{Kind: route.QuerySessionList, Serializer: wamp.MsgPack, Realm: "r", MaxBytes: 1 << 20}
			args, _ := codec.ReadPayload(wamp.MsgPack, e.d.Respond(q, true).Payload)
			if n := len(args[0].([]any)); n != len(want) || e.d.Len() != n ||
				e.d.sessionsByRealm[0].countMatchingSessions(q) != n {
				t.Fatalf("%d are listed and %d counted, want %d", n, e.d.Len(), len(want))
			}
			q.Filtered = true
			q.Roles = []string{"role0", "role1"}
			n := 0
			for s := range want {
				if s%3 < 2 {
					n++
				}
			}
			if got := e.d.sessionsByRealm[0].countMatchingSessions(q); got != n ||
				len(e.d.sessionsByRealm[0].listMatchingSessions(q)) != n {
				t.Fatalf("%d of two roles, want %d", got, n)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) {},
			"open": func(t *rapid.T) {
				s := id(0)
				open = append(open, s)
				flying = e.d.Propose(
					&route.Op{Kind: route.OpSessionOpen, Realm: "r", Session: s, Element: testSession(s)}, flying)
			},
			"leave": func(t *rapid.T) {
				if len(open) > 0 {
					i := rapid.IntRange(0, len(open)-1).Draw(t, "which")
					flying = e.d.Propose(&route.Op{Kind: route.OpSessionClose, Realm: "r", Session: open[i]}, flying)
					open = slices.Delete(open, i, i+1)
				}
			},
			"land": func(t *rapid.T) {
				if len(flying) == 0 {
					return
				}
				fx := flying[0]
				flying = flying[1:]
				el, _ := wire.ParseElement(fx.Op.Element)
				if fx.Op.Add && rapid.IntRange(0, 9).Draw(t, "refused") == 0 {
					flying = e.d.Refused(fx.Token, flying)
				} else {
					flying = e.d.Applied(fx.Token, flying)
				}
				if fx.Op.Add {
					own[el.Session] = true
				} else {
					delete(own, el.Session)
				}
			},
			"remote": func(t *rapid.T) {
				n := node.Draw(t, "node")
				if s, ok := pick(parts[n]); ok && rapid.Bool().Draw(t, "leaves") {
					delete(parts[n], s)
					if shown[n] {
						e.d.RemoteRemove(route.NodeSlot(n), testSession(s))
						delete(known[n], s)
					}
					return
				}
				s := id(uint64(n))
				parts[n][s] = true
				if shown[n] {
					if err := e.d.RemoteAdd(route.NodeSlot(n), testSession(s)); err != nil {
						t.Fatal(err)
					}
					known[n][s] = true
				}
			},
			"hide": func(t *rapid.T) { shown[node.Draw(t, "node")] = false },
			"show": func(t *rapid.T) {
				n := node.Draw(t, "node")
				e.listen()
				e.d.Show(route.NodeSlot(n)) // also replaces the OR-Set of a node that is already shown
				notifyAll(n)
				shown[n] = true
				joined := false
				for _, h := range e.listen() {
					if h[0] == '-' && joined {
						t.Fatal("a leave behind a join")
					}
					joined = joined || h[0] == '+'
				}
			},
			"gone": func(t *rapid.T) {
				n := node.Draw(t, "node")
				shown[n] = false
				known[n] = map[uint64]bool{}
				e.d.Gone(route.NodeSlot(n))
			},
			"another run": func(t *rapid.T) { // the node crashes and returns with other sessions
				n := node.Draw(t, "node")
				if !shown[n] {
					parts[n] = map[uint64]bool{}
				}
			},
			"listen": func(*rapid.T) {
				// A refused session has no element to remove, so it ends as soon as it leaves.
				maps.DeleteFunc(own, func(s uint64, _ bool) bool { return !slices.Contains(open, s) && !inFlight(s) })
				check()
			},
		})
	})
}

// A session that is announced with the id of another one is ignored and counted.
func TestDirectoryClashes(t *testing.T) {
	e := newEventListener(t, false)
	e.d.Show(1)
	e.d.Reached(1)
	for node := range route.NodeSlot(3) {
		if node > 0 {
			e.d.RemoteAdd(node, testSession(7))
		}
	}
	e.d.RemoteRemove(2, testSession(7))
	e.d.Gone(2)
	if got := fmt.Sprint(e.listen()); got != "[+7]" || e.d.Clashes() != 1 {
		t.Errorf("%s, %d clashes", got, e.d.Clashes())
	}
	if err := e.d.RemoteAdd(1, "\x01\x03half"); err == nil {
		t.Error("a truncated element was accepted")
	}
	if err := e.d.RemoteAdd(1, string(wire.AppendSession(nil, "elsewhere", 9, &auth.Principal{}))); err != nil ||
		e.d.Len() != 1 || e.d.Unknown() != 2 {
		t.Errorf("a realm that is not served: %v, %d are known, %d not", err, e.d.Len(), e.d.Unknown())
	}
	e.d.Gone(1)
	if got := fmt.Sprint(e.listen()); got != "[-7]" || e.d.Len() != 0 ||
		len(e.d.sessionsByRealm[0].sessionsByRole) != 0 {
		t.Errorf("%s, %d are left", got, e.d.Len())
	}
}

// In query mode, sessions are not proposed for replication, and local results are marked
// incomplete.
func TestDirectoryQuery(t *testing.T) {
	e := newEventListener(t, true)
	fx := e.d.Propose(&route.Op{Kind: route.OpSessionOpen, Realm: "r", Session: 5, Element: testSession(5)}, nil)
	if got := fmt.Sprint(e.listen()); len(fx) != 0 || got != "[+5]" {
		t.Errorf("%s, %d proposals", got, len(fx))
	}
	for _, kind := range []route.QueryKind{route.QuerySessionCount, route.QuerySessionList, route.QuerySession} {
		a := e.d.Respond(&route.Query{Kind: kind, Serializer: wamp.JSON, Realm: "r", Session: 5, MaxBytes: 1 << 20},
			false)
		if !a.Incomplete {
			t.Errorf("query %v returned %s as complete, want it marked incomplete", kind, a.Payload.Raw)
		}
	}
	if a := e.d.Respond(&route.Query{Kind: route.QuerySessionList, Serializer: wamp.JSON, Realm: "r", MaxBytes: 8},
		true); a.Err != wamp.ErrPayloadSizeExceeded {
		t.Errorf("an oversized list: %s", a.Err)
	}
	e.d.Propose(&route.Op{Kind: route.OpSessionClose, Realm: "r", Session: 5}, nil)
	e.d.Propose(&route.Op{Kind: route.OpSessionClose, Realm: "r", Session: 5}, nil)
	if got := fmt.Sprint(e.listen()); got != "[-5]" || e.d.Len() != 0 {
		t.Errorf("closing a session twice announced %s and left %d entries, want [-5] and none", got, e.d.Len())
	}
}

// The events of a join and a leave have the same publication ids on every node.
func TestSessionEventIDsAreEqualOnAllNodes(t *testing.T) {
	seen := map[uint64]bool{}
	for s := range uint64(10_000) {
		for _, topic := range []string{topicJoin, topicLeave} {
			id := derivePublicationID(topic, s+1)
			if !wamp.ValidID(id) || seen[id] || id != derivePublicationID(topic, s+1) {
				t.Fatalf("id %d", id)
			}
			seen[id] = true
		}
	}
}

// No event is encoded or queued for a realm without subscribers.
func TestDirectoryQueuesNothingWithoutListeners(t *testing.T) {
	e := newEventListener(t, false)
	e.d.RemoteAdd(1, string(wire.AppendSession(nil, "quiet", 9, &auth.Principal{})))
	e.d.Tell(TopicNodeUp, "n2")
	if got := fmt.Sprint(e.listen()); got != "[kleeblatt.node.on_up[n2]]" { // in only one of two realms
		t.Errorf("the directory announced %s, want only one on_up event for n2", got)
	}
	if e.d.Pending() {
		t.Error("an event is still queued")
	}
}

// This test measures the directory's memory per session, excluding the element, which the OR-Set
// already holds.
func TestMemoryPerSessionInTheDirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	const n = 50_000
	elements := make([]string, n)
	for i := range elements {
		elements[i] = testSession(uint64(i + 1))
	}
	e := newEventListener(t, false)
	subscribe(e.d.realms, topics.Key{Topic: topicJoin}) // excludes the cost of tracking users
	before := testutil.LiveHeap()
	for _, el := range elements {
		e.d.RemoteAdd(1, el)
	}
	e.listen()
	e.there = nil
	each := (testutil.LiveHeap() - before) / n
	t.Logf("%d bytes per session, and an element of %d", each, len(elements[n-1]))
	if each > 120 {
		t.Errorf("%d bytes per session, want 120 at most", each)
	}
	runtime.KeepAlive(e)
	runtime.KeepAlive(elements)
}

// Respond returns the response of a node that queries no other nodes.
func (d *Directory) Respond(q *route.Query, complete bool) route.Response {
	p := d.PartialAnswer(q)
	a := p.Return(q)
	a.Incomplete = !complete
	return a.Made()
}
