package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/transport"
)

const (
	nearLatency   = 5 * time.Millisecond
	nearRoundTrip = 2 * nearLatency
	listWaitLimit = 250 * time.Millisecond

	listMembersCall = `[48,1,{},"kleeblatt.presence.list",["lobby"]]`
	joinLobby       = `[32,1,{"x_presence":true},"lobby"]`
)

// listWorld is a cluster whose links have a delay.
type listWorld struct{ *simtest.TenantWorld }

// newListWorld starts the named nodes, each with one idle session. change may be nil.
func newListWorld(t *testing.T, latency time.Duration, change func(*simnode.Config), names ...string) listWorld {
	t.Parallel()
	w := &simtest.TenantWorld{
		World:   simtest.NewWorld(t, 2),
		Clients: map[*simtest.Loop]map[transport.ConnID]*simtest.Tenant{},
	}
	w.Latency = latency
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.Rate = 0 }
		if change != nil {
			change(c)
		}
	}

	w.StartCluster(2, names...)
	w.Advance(time.Minute)

	// These nodes do not announce their directory mode, so one without sessions would be queried.
	for node := range names {
		w.Join(node, "realm1")
	}
	w.Advance(time.Second)
	return listWorld{w}
}

// login returns a new session and its id.
func (w listWorld) login(node int) (c *simtest.Tenant, id string) {
	c, welcome := w.Hello(node, "realm1")
	return c, strings.Split(welcome, ",")[1]
}

// await sends a request, and returns the messages up to the first that contains the marker, and how
// long that took.
func (w listWorld) await(c *simtest.Tenant, marker, request string) (received string, took time.Duration) {
	w.T.Helper()
	start := w.Now
	received = c.Request("%s", request)
	for !strings.Contains(received, marker) {
		if w.Now-start > int64(time.Second) {
			w.T.Fatalf("%s: got %q within a second, want %s", request, received, marker)
		}
		w.Advance(time.Millisecond)
		received += c.Take()
	}
	return received, time.Duration(w.Now - start)
}

// call returns the RESULT or ERROR of a call with the request id 1.
func (w listWorld) call(c *simtest.Tenant, request string) (response string, took time.Duration) {
	w.T.Helper()
	return w.await(c, ",1,{", request)
}

// join makes a session a member of the lobby, and returns its subscription id.
func (w listWorld) join(c *simtest.Tenant) (subscriptionID string) {
	w.T.Helper()
	subscribed, _ := w.await(c, "[33,1,", joinLobby)
	_, subscriptionID, _ = strings.Cut(subscribed, "[33,1,")
	subscriptionID, _, _ = strings.Cut(subscriptionID, "]")
	return subscriptionID
}

func (w listWorld) requestsInFlight(node int) (count int) {
	w.Nodes[node].Cluster().Mesh().EachRequest(func(_ string, kind wire.RequestKind, _ int64) {
		if kind == wire.RequestTableChanges {
			count++
		}
	})
	return count
}

func countMembers(list string) int { return strings.Count(list, `"authid"`) }

func TestSessionOfAnotherNodeIsKnownAfterWelcome(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ procedure, args, want string }{
		{"wamp.session.list", "[]", "ID"},
		{"wamp.session.count", "[]", "[5]"},
		{"wamp.session.get", "[ID]", `"session":ID`},
		{"wamp.session.kill", "[ID]", "[50,1,"},
	} {
		t.Run(c.procedure, func(t *testing.T) {
			w := newListWorld(t, nearLatency, nil, "a", "b", "c")
			reader, _ := w.login(0)
			_, id := w.login(2)

			got, _ := w.call(reader, fmt.Sprintf(`[48,1,{},%q,%s]`, c.procedure, strings.ReplaceAll(c.args, "ID", id)))

			if want := strings.ReplaceAll(c.want, "ID", id); !strings.Contains(got, want) {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	}
}

func TestSessionOfAnotherNodeIsGoneAfterGoodbye(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	reader, _ := w.login(0)
	visitor, id := w.login(1)
	w.Advance(time.Second)

	w.await(visitor, "[6,", `[6,{},"wamp.close.close_realm"]`)
	got, _ := w.call(reader, `[48,1,{},"wamp.session.list"]`)

	if strings.Contains(got, id) {
		t.Errorf("the list %s has session %s after its GOODBYE", got, id)
	}
}

func TestUserOfAnotherNodeIsOnlineAfterWelcome(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	reader, _ := w.login(0)
	openUserSession(w.World, w.Nodes[1], "ann")

	got, _ := w.call(reader, `[48,1,{},"kleeblatt.user.list"]`)

	if !strings.Contains(got, `"ann"`) {
		t.Errorf("got %s, want a list with ann", got)
	}
}

func TestSubscriptionOfAnotherNodeIsGoneAfterUnsubscribed(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	reader, _ := w.login(0)
	subscriber, _ := w.login(1)
	subscribed, _ := w.await(subscriber, "[33,1,", `[32,1,{},"news"]`)
	id := strings.Trim(strings.TrimPrefix(subscribed, "[33,1,"), "]")
	w.Advance(time.Second)

	w.await(subscriber, "[35,", fmt.Sprintf(`[34,2,%s]`, id))
	got, _ := w.call(reader, `[48,1,{},"wamp.subscription.list"]`)

	if strings.Contains(got, id) {
		t.Errorf("the list %s has subscription %s after its UNSUBSCRIBED", got, id)
	}
}

func TestMemberListHasJoinsAndLeavesOfAnotherNode(t *testing.T) {
	t.Parallel()
	for _, isOldRelease := range []bool{false, true} {
		t.Run(fmt.Sprint("old release: ", isOldRelease), func(t *testing.T) {
			w := newListWorld(t, nearLatency, nil, "a", "b", "c")
			if isOldRelease {
				w.Nodes[2].Cluster().Mesh().RemoveHandler(wire.RequestTableChanges)
			}
			reader, _ := w.login(0)
			member, _ := w.login(2)

			subscriptionID := w.join(member)
			got, took := w.call(reader, listMembersCall)
			if countMembers(got) != 1 {
				t.Errorf("after the join, got %s, want one member", got)
			}
			if took != nearRoundTrip {
				t.Errorf("the read took %v, want one round trip", took)
			}

			w.await(member, "[35,", fmt.Sprintf(`[34,2,%s]`, subscriptionID))
			got, _ = w.call(reader, listMembersCall)
			if countMembers(got) != 0 {
				t.Errorf("after the leave, got %s, want no member", got)
			}
		})
	}
}

func TestMemberListHasLeaveThatAWorkerHasNotPassedOn(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		nodes      []string
		readerNode int
	}{
		{"another node", []string{"a", "b"}, 1},
		{"the same node", []string{"a", "b"}, 0},
		{"the only node", []string{"a"}, 0},
	} {
		for kind, request := range map[string]string{"call": listMembersCall, "join": joinLobby} {
			t.Run(c.name+", "+kind, func(t *testing.T) {
				w := newListWorld(t, nearLatency, nil, c.nodes...)
				member, _ := w.login(0)
				reader, _ := w.HelloOn(w.Nodes[c.readerNode].Loops[0], "realm1")
				subscriptionID := w.join(member)
				w.Advance(time.Second)

				// The member's loop responds, but does not finish its iteration until something wakes
				// it.
				member.Loop.Handler.Received(member.Conn, fmt.Appendf(nil, `[34,2,%s]`, subscriptionID))
				if got := member.Take(); !strings.Contains(got, "[35,2]") {
					t.Fatalf("the member got %s, want UNSUBSCRIBED", got)
				}

				marker, want := "[50,1,", 0
				if request == joinLobby {
					marker, want = `"members"`, 1
				}
				if got, _ := w.await(reader, marker, request); countMembers(got) != want {
					t.Errorf("after the leave, got %s, want %d members", got, want)
				}
			})
		}
	}
}

func TestFirstMemberListHasJoinOfAnotherNode(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	first, _ := w.login(1)
	second, _ := w.login(0)

	w.join(first)
	got, took := w.await(second, `"members"`, joinLobby)

	if countMembers(got) != 2 {
		t.Errorf("got %s, want a list of two members", got)
	}
	if took != nearRoundTrip {
		t.Errorf("the list took %v, want one round trip", took)
	}
}

// The list for an earlier join on the same node is too old for a later one.
func TestNewMemberSkipsListOfEarlierJoin(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	early, _ := w.login(0)
	late, _ := w.login(0)
	remote, _ := w.login(1)

	early.Request(joinLobby)
	w.Advance(nearRoundTrip - time.Millisecond)
	w.join(remote)
	got, _ := w.await(late, `"members"`, joinLobby)

	if countMembers(got) != 3 {
		t.Errorf("got %s, want a list of three members", got)
	}
}

func TestConcurrentListReadsShareRequests(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b", "c")
	var readers []*simtest.Tenant
	for range 300 {
		reader, _ := w.login(0)
		readers = append(readers, reader)
	}

	for _, reader := range readers {
		reader.Request(listMembersCall)
	}
	if got := w.requestsInFlight(0); got != 2 {
		t.Errorf("got %d requests in flight, want one for each peer", got)
	}

	w.Advance(2 * nearRoundTrip)
	for i, reader := range readers {
		if got := reader.Take(); !strings.HasPrefix(got, "[50,1,") {
			t.Fatalf("reader %d has %q after two round trips, want its result", i, got)
		}
	}
}

// The request shares a write with the new member's element, and the response with its
// acknowledgment.
func TestWaitOfJoinTakesNoExtraWrite(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	member, _ := w.login(0)
	w.Advance(2 * nearRoundTrip)
	countWrites := func() uint64 {
		return w.Nodes[0].Peer("b").Link().Stats().Writes + w.Nodes[1].Peer("a").Link().Stats().Writes
	}

	before := countWrites()
	w.await(member, `"members"`, joinLobby)

	if got := countWrites() - before; got != 2 {
		t.Errorf("the join took %d writes on the link, want one in each direction", got)
	}
}

func TestListReadsBeyondTheLimitDoNotWait(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b")
	reader, _ := w.login(0)

	const calls = 5000
	for i := range calls {
		reader.Send(fmt.Appendf(nil, `[48,%d,{},"wamp.session.count"]`, i+1))
	}
	atOnce := strings.Count(reader.Take(), "[50,")
	w.Advance(2 * nearRoundTrip)
	later := strings.Count(reader.Take(), "[50,")

	if atOnce == 0 || later == 0 || atOnce+later != calls {
		t.Errorf("got %d results at once and %d later, want some of each and %d in all", atOnce, later, calls)
	}
	if got := scrape.Sum(w.Nodes[0].Sample().Metrics(), "kleeblatt_near_wait_timeouts_total"); got == 0 {
		t.Error("the metric does not count the reads that have not waited")
	}
}

func TestFrozenPeerDelaysListReadsOnce(t *testing.T) {
	w := newListWorld(t, nearLatency, nil, "a", "b", "c")
	reader, _ := w.login(0)
	member, _ := w.login(2)

	w.Hold("c", "a")
	for i, want := range []time.Duration{listWaitLimit, nearRoundTrip, nearRoundTrip} {
		got, took := w.call(reader, listMembersCall)
		if !strings.HasPrefix(got, "[50,1,") {
			t.Errorf("read %d: got %s, want a result", i, got)
		}
		if took != want {
			t.Errorf("read %d took %v, want %v", i, took, want)
		}
	}

	w.Release("c", "a")
	w.Advance(5 * time.Second)
	w.join(member)
	if got, took := w.call(reader, listMembersCall); countMembers(got) != 1 || w.requestsInFlight(0) != 0 {
		t.Errorf("after the peer has recovered, got %s in %v, want its member", got, took)
	}
}

func TestListReadsThatDoNotWait(t *testing.T) {
	t.Parallel()
	barrierOff := func(c *simnode.Config) {
		c.Realms = []string{"other"}
		c.ExtraRealms = []route.RealmConfig{{Name: "realm1", BarrierIsOff: true}}
	}

	for _, c := range []struct {
		name    string
		latency time.Duration
		change  func(*simnode.Config)
		nodes   []string
	}{
		{"one node", nearLatency, nil, []string{"a"}},
		{"far peer", 40 * time.Millisecond, nil, []string{"a", "b"}},
		{"barrier off", nearLatency, barrierOff, []string{"a", "b"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newListWorld(t, c.latency, c.change, c.nodes...)
			reader, _ := w.login(0)

			if _, took := w.call(reader, listMembersCall); took != 0 {
				t.Errorf("the read took %v, want no wait", took)
			}
			if _, took := w.await(reader, `"members"`, joinLobby); took != 0 {
				t.Errorf("the first member list took %v, want no wait", took)
			}
			if got := w.requestsInFlight(0); got != 0 {
				t.Errorf("got %d requests in flight, want none", got)
			}
		})
	}
}
