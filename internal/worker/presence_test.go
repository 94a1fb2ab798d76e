package worker_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// roomMember is an anonymous session that sends presence requests without waiting for their
// responses.
type roomMember struct {
	*routertest.Client
	authID       string
	subscription json.Number    // the latest one
	member       bool           // according to the responses
	state        int            // according to the responses
	view         map[string]int // states by authid
}

func (m *roomMember) receive(kind string, msg []byte) {
	t := m.Node.Cluster.T
	var parts []json.RawMessage
	if kind != "" || json.Unmarshal([]byte(m.FormatReceived(kind, msg)), &parts) != nil {
		return
	}
	must := func(i int, v any) {
		if err := json.Unmarshal(parts[i], v); err != nil {
			t.Fatal(err)
		}
	}
	switch string(parts[0]) {
	case "2":
		var details struct{ AuthID string }
		must(2, &details)
		m.authID = details.AuthID
	case "33":
		must(2, &m.subscription)
		m.member = true
		must(1, &m.state) // each request sets its own id as the state
	case "50":
		must(1, &m.state)
	case "35":
		m.member = false
	case "36":
		type entry struct {
			AuthID string
			State  struct{ N int }
		}
		var args []struct {
			Members, Joined, Updated []entry
			Left                     []string
		}
		must(4, &args)
		if args[0].Members != nil {
			m.view = map[string]int{}
		}
		for _, e := range append(args[0].Members, append(args[0].Joined, args[0].Updated...)...) {
			m.view[e.AuthID] = e.State.N
		}
		for _, authID := range args[0].Left {
			delete(m.view, authID)
		}
	}
}

// Whatever order the queues between workers and nodes take, every member ends up with the true
// list, and nothing is left after the last one.
func TestPresenceConvergesInAnyOrder(t *testing.T) {
	for seed := uint64(1); seed <= testutil.Workload[uint64](40, 10); seed++ {
		c := routertest.New(t, 2, 2, seed, session.Limits{})
		random := rand.New(rand.NewPCG(seed, 0))
		pass := func(d time.Duration) {
			c.Now += int64(d)
			c.FlushPresenceUpdates()
		}
		open := func() *roomMember {
			m := &roomMember{
				Client:       c.Connect("", random.IntN(2), random.IntN(2), wamp.Serializer(1+random.IntN(3)), 0),
				subscription: "1",
			}
			m.OnReceive = m.receive
			m.Send(`[1,"r",` + routertest.CancelAndProgressFeatures + `]`)
			return m
		}
		members := []*roomMember{open(), open(), open(), open()}
		for request := 1; request < 100; request++ {
			i := random.IntN(len(members))
			switch m := members[i]; random.IntN(8) {
			case 0, 1:
				m.Send(fmt.Sprintf(`[32,%d,{"x_presence":{"n":%[1]d}},"room"]`, request))
			case 2, 3:
				m.Send(fmt.Sprintf(`[48,%d,{},"kleeblatt.presence.update",["room",{"n":%[1]d}]]`, request))
			case 4:
				m.Send(fmt.Sprintf(`[34,%d,%s]`, request, m.subscription))
			case 5:
				c.Disconnect(m.Client)
				members[i] = open()
			default:
				pass(time.Duration(random.IntN(5000)) * time.Millisecond)
			}
			for range random.IntN(8) {
				c.Step()
			}
		}
		c.Settle()
		pass(routertest.ResumeGrace)
		c.Settle()
		want := map[string]int{}
		for _, m := range members {
			if m.member {
				want[m.authID] = m.state
			}
		}
		for _, m := range members {
			if m.member && !maps.Equal(m.view, want) {
				t.Fatalf("seed %d: %s sees %v, want %v", seed, m.authID, m.view, want)
			}
		}
		c.DisconnectAll()
		pass(routertest.ResumeGrace)
		c.ExpectNoStateLeft()
		for _, n := range c.Nodes {
			if n.Rooms.WakeAt() != 0 {
				t.Fatalf("seed %d: node %d still has a room", seed, n.Index)
			}
		}
	}
}

// A token that no longer allows a topic ends its membership at once. One that expires is like a
// lost connection.
func TestPresenceFollowsTheToken(t *testing.T) {
	w := newTokenWorld(t, customerRole())
	listed := func(topic string) bool {
		w.FlushPresenceUpdates()
		w.Settle()
		response := w.Nodes[0].Rooms.List(&route.Query{Realm: "r", URI: topic, Serializer: wamp.JSON}).Made()
		return strings.Contains(string(response.Payload.Raw), "ann")
	}
	ann := w.login("ann", tokenWith("ann", `"rooms":["red","blue"]`),
		`[32,1,{"x_presence":true},"room.red"]`, `[32,2,{"x_presence":true},"room.blue"]`)
	if !listed("room.red") || !listed("room.blue") {
		t.Fatalf("ann should be listed in both rooms after subscribing, and received %q", ann.Received)
	}
	w.SendAndSettle(ann, renewWith(tokenWith("ann", `"rooms":["blue"]`)))
	if got := strings.Join(ann.Received, "\n"); listed("room.red") || !listed("room.blue") ||
		strings.Count(got, wamp.ErrNotAuthorized) != 1 {
		t.Fatalf("a token without red should remove ann from only that room, with one not_authorized; got\n%s", got)
	}
	w.advance(time.Minute)
	w.Settle()
	if got := strings.Join(ann.Received, "\n"); !strings.Contains(got, "expired") || !listed("room.blue") {
		t.Fatalf("the token should expire while ann stays listed in room.blue; ann received\n%s", got)
	}
	w.advance(routertest.ResumeGrace)
	if listed("room.blue") {
		t.Error("the user is listed after the grace")
	}
}
