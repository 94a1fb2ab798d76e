package tables

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"pgregory.net/rapid"
)

const maxAway = 30 * time.Second // the users' grace period in these tests

// presenceFixture is a subscriber to user events. The users' sessions are on another node.
type presenceFixture struct {
	*eventListener
	now int64
}

var userTopics = []topics.Key{{Topic: TopicOnline}, {Topic: TopicOffline}}

func newPresenceFixture(t interface {
	Helper()
	Fatalf(string, ...any)
}) *presenceFixture {
	e := newEventListener(t, false)
	subscribe(e.d.realms, userTopics...)
	e.d.resumeGraceNanos = int64(maxAway)
	return &presenceFixture{eventListener: e, now: 1}
}

func sessionOf(name string, id uint64) string {
	principal := auth.Principal{AuthID: name, AuthRole: "r", AuthMethod: "ticket"}
	if name == "" {
		principal = auth.Principal{AuthID: fmt.Sprint("x", id), AuthRole: "r", AuthMethod: auth.MethodAnonymous}
	}
	return string(wire.AppendSession(nil, "r", id, &principal))
}

func (f *presenceFixture) join(name string, id uint64) {
	f.d.RemoteAdd(1, sessionOf(name, id))
	f.wait(0)
}
func (f *presenceFixture) leave(name string, id uint64) {
	f.d.RemoteRemove(1, sessionOf(name, id))
	f.wait(0)
}

// wait advances time, and ticks the directory whenever it requests a tick.
func (f *presenceFixture) wait(d time.Duration) {
	end := f.now + int64(d)
	for {
		f.d.Tick(f.now)
		at := f.d.WakeAt()
		if at == 0 || at > end {
			break
		}
		f.now = max(f.now, at)
	}
	f.now = end
}

// events returns the user events since the last call.
func (f *presenceFixture) events() string {
	f.listen()
	all := strings.Join(f.users, " ")
	f.users = nil
	return all
}

// list returns the users that are online.
func (f *presenceFixture) list() (names []string) {
	q := &route.Query{Kind: route.QueryOnlineUsers, Serializer: wamp.MsgPack, Realm: "r", MaxBytes: 1 << 20}
	a, counted := f.d.Users(q)
	for !counted {
		f.wait(0)
		a, counted = f.d.Users(q)
	}
	args, _ := codec.ReadPayload(wamp.MsgPack, a.Made().Payload)
	for _, v := range args[0].([]any) {
		names = append(names, v.(string))
	}
	return names
}

func (f *presenceFixture) expect(want string) {
	f.t.Helper()
	if got := f.events(); got != want {
		f.t.Fatalf("got the events %q, want %q", got, want)
	}
}

// A user stays online while another session is open, or if it reconnects within the grace period.
func TestUsersStayOnlineAcrossReconnects(t *testing.T) {
	c := newPresenceFixture(t)
	c.join("joe", 1)
	c.join("joe", 2)
	c.join("", 3)
	c.expect("+joe")
	c.leave("joe", 1)
	c.leave("", 3)
	c.wait(2 * maxAway)
	c.expect("")
	for id := range uint64(5) {
		c.leave("joe", id+2)
		c.wait(maxAway - 1)
		c.join("joe", id+3)
	}
	c.expect("")
	c.leave("joe", 7)
	c.wait(maxAway - 1)
	if principal := c.list(); !slices.Equal(principal, []string{"joe"}) {
		t.Errorf("%v are listed, although no offline event was published for joe", principal)
	}
	c.expect("")
	c.wait(1)
	c.expect("-joe")
	c.join("joe", 9)
	c.expect("+joe")
}

// A user event has the same publication id on every node, and successive events have different ids.
// A client that is briefly connected to two nodes can therefore deduplicate them.
func TestUserEventsHaveOneIDEverywhere(t *testing.T) {
	ids := func(random uint64) (all []uint64) {
		c := newPresenceFixture(t)
		for id := range uint64(3) {
			c.join("joe", id+1)
			c.leave("joe", id+1)
			c.wait(maxAway)
		}
		for {
			random++
			b, ok := c.d.NextEvent(random)
			if !ok {
				return all
			}
			var f wire.Frame
			if err := f.Parse(b); err != nil {
				t.Fatal(err)
			}
			all = append(all, f.ID)
		}
	}
	here := ids(1 << 40)
	exists := ids(1 << 50)
	if !slices.Equal(here, exists) || len(here) != 6 || len(slices.Compact(slices.Sorted(slices.Values(here)))) != 6 {
		t.Errorf("the ids differ between nodes or repeat: %d and %d", here, exists)
	}
}

// Users that were online before the first subscriber cause no online event.
func TestUsersBeforeTheFirstListener(t *testing.T) {
	c := newPresenceFixture(t)
	subscribe(c.d.realms)
	c.join("joe", 1)
	c.join("ann", 2)
	c.join("bob", 3)
	if c.d.sessionsByRealm[0].users != nil || c.d.WakeAt() != 0 {
		t.Error("users are counted without a subscriber")
	}
	subscribe(c.d.realms, userTopics...)
	c.join("joe", 4)
	c.expect("")
	c.join("zoe", 5)
	c.leave("ann", 2)
	c.wait(maxAway)
	c.online["ann"] = true // as a client learns from the initial list
	c.expect("+zoe -ann")
	subscribe(c.d.realms)
	c.wait(2 * time.Duration(userListDemandCheckInterval))
	if c.d.sessionsByRealm[0].users != nil || c.d.WakeAt() != 0 {
		t.Error("users are still counted after the last subscriber has left")
	}
	subscribe(c.d.realms, userTopics...)
	c.leave("bob", 3)
	c.online["bob"] = true
	c.wait(maxAway)
	c.expect("-bob")
}

// A node with a local-only directory publishes no user events, and lists only its own users.
func TestUsersWithoutADirectory(t *testing.T) {
	c := newPresenceFixture(t)
	c.d.localOnly = true
	for id, name := range []string{"joe", "ann"} {
		c.d.Propose(&route.Op{
			Kind:    route.OpSessionOpen,
			Realm:   "r",
			Session: uint64(id + 1),
			Element: sessionOf(name, uint64(id+1)),
		}, nil)
		c.list()
		if len(c.d.sessionsByRealm[0].users.sessionCountByAuthID) != id+1 {
			t.Errorf("%d are counted", len(c.d.sessionsByRealm[0].users.sessionCountByAuthID))
		}
	}
	c.expect("")
}

// Under random session and node changes, the list plus the events gives a client the online users:
// those with a session, and those within the grace period.
func TestUserEventsMatchTheUserList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newPresenceFixture(t)
		exists := map[uint64]string{} // sessions; the node is the id modulo 2
		left := map[string]int64{}    // when the last session of a user ended
		next := uint64(0)
		end := func(id uint64) {
			name := exists[id]
			delete(exists, id)
			if !slices.Contains(slices.Collect(maps.Values(exists)), name) {
				left[name] = c.now
			}
		}
		node := func(id uint64) route.NodeSlot { return route.NodeSlot(id%2 + 1) }
		t.Repeat(map[string]func(*rapid.T){
			"": func(t *rapid.T) {
				c.wait(0)
				c.listen()
				want := map[string]bool{}
				for _, name := range exists {
					want[name] = true
				}
				for name, at := range left {
					if c.now-at < int64(maxAway) {
						want[name] = true
					}
				}
				delete(want, "")
				maps.DeleteFunc(c.online, func(_ string, on bool) bool { return !on })
				if !maps.Equal(want, c.online) {
					t.Fatalf("the subscriber's view is %v, want %v", c.online, want)
				}
				if rapid.IntRange(0, 4).Draw(t, "asks") > 0 {
					return
				}
				if principal := c.list(); !slices.Equal(principal, slices.Sorted(maps.Keys(want))) {
					t.Fatalf("%v are listed, want %v", principal, want)
				}
			},
			"join": func(t *rapid.T) {
				next++
				exists[next] = rapid.SampledFrom([]string{"", "a", "b", "c"}).Draw(t, "who")
				delete(left, exists[next])
				c.d.RemoteAdd(node(next), sessionOf(exists[next], next))
			},
			"part": func(t *rapid.T) {
				if len(exists) == 0 {
					return
				}
				id := rapid.SampledFrom(slices.Sorted(maps.Keys(exists))).Draw(t, "session")
				c.d.RemoteRemove(node(id), sessionOf(exists[id], id))
				end(id)
			},
			"gone": func(t *rapid.T) {
				n := route.NodeSlot(rapid.IntRange(1, 2).Draw(t, "node"))
				c.d.Gone(n)
				for _, id := range slices.Sorted(maps.Keys(exists)) {
					if node(id) == n {
						end(id)
					}
				}
			},
			"wait": func(t *rapid.T) {
				c.wait(time.Duration(rapid.IntRange(1, 40).Draw(t, "seconds")) * time.Second)
			},
		})
	})
}

// The number of users in their grace period is bounded. Above the limit, the one that left first
// goes offline early, and every user goes offline eventually.
func TestUsersInGraceAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("fills memory")
	}
	c := newPresenceFixture(t)
	const more = 10
	for id := range uint64(maxUsersInGracePeriod + more) {
		c.d.RemoteAdd(1, sessionOf(fmt.Sprint("u", id), id+1))
	}
	c.wait(0)
	c.listen()
	c.users = nil
	c.d.Gone(1)
	c.wait(0)
	c.listen()
	if len(c.users) != more || len(c.d.sessionsByRealm[0].users.graceEntryByAuthID) != maxUsersInGracePeriod {
		t.Errorf("%d are offline early, want %d", len(c.users), more)
	}
	c.wait(maxAway)
	c.listen()
	if u := c.d.sessionsByRealm[0].users; len(c.users) != maxUsersInGracePeriod+more ||
		len(u.graceEntryByAuthID) != 0 || len(u.sessionCountByAuthID) != 0 {
		t.Errorf("%d of %d are offline", len(c.users), maxUsersInGracePeriod+more)
	}
}

// The initial count spans many loop iterations. Changes during it are neither missed nor counted
// twice.
func TestUsersChangeWhileTheyAreCounted(t *testing.T) {
	const n = 5 * sessionsCountedPerTick
	c := newPresenceFixture(t)
	subscribe(c.d.realms)
	name := func(id uint64) string { return fmt.Sprint("u", id%n) } // two sessions each
	for id := range uint64(2 * n) {
		c.d.RemoteAdd(1, sessionOf(name(id), id+1))
	}
	subscribe(c.d.realms, userTopics...)
	turns := uint64(0)
	for ; turns == 0 || c.d.sessionsByRealm[0].users.initialCountInProgress != nil; turns++ {
		// At the start, middle and end of the count: one of a user's sessions ends, both end, a
		// user joins, and a user joins and leaves.
		for _, at := range []uint64{0, n / 2, n - 10} {
			id := at + 3*turns
			c.d.RemoteRemove(1, sessionOf(name(id), id+1))
			c.d.RemoteRemove(1, sessionOf(name(id+1), id+2))
			c.d.RemoteRemove(1, sessionOf(name(id+1), id+2+n))
		}
		c.d.RemoteAdd(1, sessionOf(fmt.Sprint("new", turns), 4*n+turns))
		c.d.RemoteAdd(1, sessionOf(fmt.Sprint("brief", turns), 5*n+turns))
		c.d.RemoteRemove(1, sessionOf(fmt.Sprint("brief", turns), 5*n+turns))
		c.d.Tick(c.now)
	}
	if turns < 5 {
		t.Fatalf("%d sessions were counted in only %d iterations", 2*n, turns)
	}
	c.listen()
	if came := len(c.users); came != 2*int(turns) {
		t.Errorf("got %d online events, want %d", came, 2*turns)
	}
	c.users = nil
	for name := range c.d.sessionsByRealm[0].users.graceEntryByAuthID {
		c.online[name] = true
	}
	c.wait(maxAway)
	c.listen()
	if left := len(c.users); left != 4*int(turns) {
		t.Errorf("got %d offline events, want %d", left, 4*turns)
	}
}

// BenchmarkSessionUnwatched measures a join and a leave without subscribers to user events, when
// user tracking should cost almost nothing.
func BenchmarkSessionUnwatched(b *testing.B) {
	c := newPresenceFixture(b)
	subscribe(c.d.realms, topics.Key{Topic: "com.example.a"}, topics.Key{Topic: "com.example.b", Match: wamp.Prefix})
	element := sessionOf("joe", 7)
	b.ReportAllocs()
	for b.Loop() {
		c.d.RemoteAdd(1, element)
		c.d.RemoteRemove(1, element)
	}
}
