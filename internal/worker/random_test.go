package worker_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// stormClient tracks its own state, so that it can validate every message that it receives.
type stormClient struct {
	*routertest.Client
	t        testing.TB
	request  uint64
	pending  map[uint64]string  // request → "subscribe", …, without calls
	calls    map[uint64]bool    // request → whether progress was requested
	subs     map[uint64]bool    // held
	regs     map[uint64]bool    // held
	invoked  map[uint64]bool    // invocations that await a response
	lastInv  uint64             // invocations are counted without a gap (IDS-07)
	seen     map[string]float64 // publisher → latest number received, over all subscriptions (PUB-10)
	seenSub  map[string]float64 // publisher and subscription → the same (no duplicates)
	of       map[uint64]string  // request of a progressive call → procedure
	parts    map[uint64]int     // request of a progressive call → number of the next one
	running  map[uint64]int     // progressive invocation → number of the next one
	finals   int
	inParts  int // INVOCATIONs that were not the first of their call
	events   int
	goodbyes bool
	knows    bool // announces all call features
}

type storm struct {
	*routertest.Cluster
	r       *rand.Rand
	clients []*stormClient
	number  float64
}

// TestRandomOperationsP8P20P27 runs random client operations in clusters of several shapes with
// shuffled queues, and validates every message received:
//
//   - Each request gets one response, and each call one final response (CAL-04, P20).
//   - Events arrive in order and without duplicates (PUB-10, P8).
//   - No event precedes SUBSCRIBED or follows UNSUBSCRIBED (PUB-11, PUB-13).
//   - Invocation ids are sequential (IDS-07), and none precedes REGISTERED (CAL-07).
//   - No state is left at the end (P27).
func TestRandomOperationsP8P20P27(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	shapes := [][2]int{{1, 1}, {1, 3}, {2, 1}, {2, 2}, {3, 2}}
	all := 0
	for seed := uint64(1); seed <= 80; seed++ {
		shape := shapes[seed%uint64(len(shapes))]
		t.Run(fmt.Sprintf("%dx%d seed %d", shape[0], shape[1], seed), func(t *testing.T) {
			s := &storm{
				Cluster: routertest.New(t, shape[0], shape[1], seed, session.Limits{}),
				r:       rand.New(rand.NewPCG(seed, 99)),
			}
			for range 400 {
				s.Now += 1e6
				s.act()
				for range s.r.IntN(8) {
					s.Step()
				}
			}

			// The clock has passed deadlines, for which an event loop would have sent a tick.
			s.FeedAllWorkers(worker.Input{Kind: worker.InTick})
			s.Settle()
			for _, c := range s.clients {
				c.atRest()
			}
			s.balanced()
			s.respondToAll()
			events := 0
			finals := 0
			parts := 0
			for _, c := range s.clients {
				if !c.Closed && len(c.calls) > 0 {
					t.Errorf("%s: %d calls have no response", c.Name, len(c.calls))
				}
				events += c.events
				finals += c.finals
				parts += c.inParts
			}
			if events < 8 || finals < 8 {
				t.Errorf("a calm storm: %d events, %d calls", events, finals)
			}
			all += parts
			s.DisconnectAll()
			s.ExpectNoStateLeft()
		})
	}
	if all < 100 {
		t.Errorf("only %d parts of progressive calls in all runs", all)
	}
}

// balanced checks that, at rest, pending calls and invocations correspond one to one.
func (s *storm) balanced() {
	calls := 0
	invocations := 0
	for _, n := range s.Nodes {
		for _, w := range n.Workers {
			calls += w.Calls()
			invocations += w.Invocations()
			for _, fault := range w.Unbalanced() {
				s.T.Errorf("a worker's records are unbalanced: %v", fault)
			}
		}
	}
	if calls != invocations {
		s.T.Errorf("%d calls, %d invocations", calls, invocations)
	}
}

func (s *storm) join() {
	n := s.r.IntN(len(s.Nodes))
	c := &stormClient{
		t: s.T, pending: map[uint64]string{}, calls: map[uint64]bool{}, of: map[uint64]string{},
		parts: map[uint64]int{}, running: map[uint64]int{}, subs: map[uint64]bool{}, regs: map[uint64]bool{},
		invoked: map[uint64]bool{}, seen: map[string]float64{}, seenSub: map[string]float64{},
	}
	c.Client = s.Connect(fmt.Sprint("c", len(s.clients)), n, s.r.IntN(len(s.Nodes[n].Workers)),
		routertest.AllSerializers[s.r.IntN(3)], 0)
	c.OnReceive = c.onMessage
	s.clients = append(s.clients, c)
	details := []string{
		routertest.CancelAndProgressFeatures, routertest.NoFeatures, routertest.EveryFeature, routertest.EveryFeature,
	}[s.r.IntN(4)]
	c.knows = details == routertest.EveryFeature
	c.Send(fmt.Sprintf(`[1,"r",%s]`, details))
}

func pickKey[V any](r *rand.Rand, m map[uint64]V) (uint64, bool) {
	if len(m) == 0 {
		return 0, false
	}
	least := uint64(0)
	found := false
	start := r.Uint64()
	for k := range m { // the key next to a random point: does not depend on the map's order
		if !found || k-start < least-start {
			least = k
			found = true
		}
	}
	return least, true
}

// act lets a random client do a random thing.
func (s *storm) act() {
	what := s.r.IntN(100)
	if what < 6 || len(s.clients) == 0 {
		s.join()
		return
	}
	c := s.clients[s.r.IntN(len(s.clients))]
	if c.Closed {
		return
	}
	one := func(of ...string) string { return of[s.r.IntN(len(of))] }
	ask := func(kind, format string, args ...any) {
		c.request++
		if kind == "call" {
			c.calls[c.request] = true
		} else if kind != "" {
			c.pending[c.request] = kind
		}
		c.Send(fmt.Sprintf(format, append([]any{c.request}, args...)...))
	}
	switch {
	case what < 8:
		s.Disconnect(c.Client)
	case what < 9:
		c.goodbyes = true
		c.Send(`[6,{},"wamp.close.normal"]`)
	case what < 10:
		c.SendRaw([]byte{0xc1})
	case what < 22:
		ask("subscribe", `[32,%d,{"match":%q},%q]`, one("exact", "exact", "prefix", "wildcard"), one("a", "a.b", "b.c"))
	case what < 26:
		if id, ok := pickKey(s.r, c.subs); ok {
			ask("unsubscribe", `[34,%d,%d]`, id)
			delete(c.subs, id) // events may arrive until UNSUBSCRIBED, which is sent within this step
		}
	case what < 50:
		s.number++
		ask("", `[16,%d,{"exclude_me":%s},%q,[%q,%v]]`, one("true", "false"), one("a", "a.b", "b.c"), c.Name, s.number)
	case what < 58:
		ask("register", `[64,%d,{"invoke":%q,"concurrency":%d},%q]`,
			one("single", "roundrobin", "first"), s.r.IntN(3), one("p", "q", "r"))
	case what < 61:
		if id, ok := pickKey(s.r, c.regs); ok {
			delete(c.regs, id)
			ask("unregister", `[66,%d,%d]`, id)
		}
	case what < 66 && c.knows:
		procedure := one("p", "q", "r")
		c.parts[c.request+1] = 1
		ask("call", `[48,%d,{"progress":true,"receive_progress":true,"timeout":%d,"ppt_scheme":"any"},%q,[0]]`,
			pickOneOf(s.r, 0, 50), procedure)
		c.of[c.request] = procedure
		for range s.r.IntN(4) { // at once
			s.part(c, c.request)
		}
	case what < 73 && c.knows:
		if id, ok := pickKey(s.r, c.parts); ok {
			s.part(c, id)
		}
	case what < 80:
		ask("call", `[48,%d,{"receive_progress":true,"timeout":%d},%q,[0]]`, pickOneOf(s.r, 0, 50), one("p", "q", "r"))
	case what < 84:
		if id, ok := pickKey(s.r, c.calls); ok {
			c.Send(fmt.Sprintf(`[49,%d,{"mode":%q}]`, id, one("skip", "kill", "killnowait")))
		}
	case what < 97:
		s.respond(c)
	case what < 98:
		s.FeedAllWorkers(worker.Input{Kind: worker.InTick})
	case what < 99:
		s.FeedPeerState(worker.InNodeLost)
	default:
		s.FeedPeerState(worker.InNodeUp)
	}
}

// part sends another part of a call, even if the call has ended, because a client may not know that
// yet.
func (s *storm) part(c *stormClient, request uint64) {
	n, open := c.parts[request]
	if !open {
		return
	}
	c.parts[request]++
	more := s.r.IntN(4) > 0
	if !more {
		delete(c.parts, request)
	}
	c.Send(fmt.Sprintf(`[48,%d,{"progress":%v},%q,[%d]]`, request, more, c.of[request], n))
}

func pickOneOf(r *rand.Rand, a, b int) int {
	if r.IntN(2) == 0 {
		return a
	}
	return b
}

func (s *storm) respond(c *stormClient) {
	id, ok := pickKey(s.r, c.invoked)
	if !ok {
		return
	}
	switch s.r.IntN(5) {
	case 0:
		c.Send(fmt.Sprintf(`[70,%d,{"progress":true},[1]]`, id))
	case 4:
		delete(c.invoked, id)
		c.Send(fmt.Sprintf(`[8,68,%d,{},"wamp.error.unavailable"]`, id))
	case 1:
		delete(c.invoked, id)
		c.Send(fmt.Sprintf(`[8,68,%d,{},"an.error"]`, id))
	default:
		delete(c.invoked, id)
		c.Send(fmt.Sprintf(`[70,%d,{},[1]]`, id))
	}
}

// respondToAll makes every callee respond to its invocations, until no call is rerouted any more.
func (s *storm) respondToAll() {
	for again := true; again; {
		again = false
		for _, c := range s.clients {
			for len(c.invoked) > 0 && !c.Closed {
				s.respond(c)
				s.Settle()
				again = true
			}
		}
	}
}

// atRest checks that all requests other than calls have a response once the cluster is idle.
func (c *stormClient) atRest() {
	if !c.Closed && len(c.pending) > 0 {
		c.t.Errorf("%s: no response to %v", c.Name, c.pending)
	}
}

func (c *stormClient) onMessage(kind string, msg []byte) {
	if kind != "" {
		return // closed or paused; the harness checks that nothing follows a close
	}
	var m []any
	if err := json.Unmarshal([]byte(c.FormatReceived("", msg)), &m); err != nil {
		c.t.Errorf("%s got an invalid message: %s", c.Name, msg)
		return
	}
	num := func(i int) uint64 { return uint64(m[i].(float64)) }
	answers := func(kind string, request uint64) {
		if c.pending[request] != kind {
			c.t.Errorf("%s: a response to a %q request that is not pending: %v", c.Name, kind, m)
		}
		delete(c.pending, request)
	}
	switch wamp.MessageType(num(0)) {
	case wamp.Welcome, wamp.Goodbye, wamp.Abort:
	case wamp.Subscribed:
		answers("subscribe", num(1))
		c.subs[num(2)] = true
	case wamp.Unsubscribed:
		answers("unsubscribe", num(1))
	case wamp.Registered:
		answers("register", num(1))
		c.regs[num(2)] = true
	case wamp.Unregistered:
		answers("unregister", num(1))
	case wamp.Event:
		c.onEvent(num(1), m[4].([]any))
	case wamp.Invocation:
		if c.isPart(num(1), m) {
			return
		}
		c.lastInv++
		if num(1) != c.lastInv {
			c.t.Errorf("%s: invocation %d behind %d", c.Name, num(1), c.lastInv-1)
		}
		if !c.regs[num(2)] {
			c.t.Errorf("%s: invoked for a registration that it does not have: %v", c.Name, m)
		}
		c.invoked[num(1)] = true
	case wamp.Interrupt:
		if num(1) > c.lastInv {
			c.t.Errorf("%s: interrupted before it was invoked: %v", c.Name, m)
		}
	case wamp.Result:
		c.onResponse(num(1), m[2].(map[string]any)["progress"] == true)
	case wamp.Error:
		if t := wamp.MessageType(num(1)); t == wamp.Call {
			c.onResponse(num(2), false)
		} else {
			answers(map[wamp.MessageType]string{
				wamp.Subscribe: "subscribe", wamp.Register: "register", wamp.Unsubscribe: "unsubscribe",
				wamp.Unregister: "unregister",
			}[t], num(2))
		}
	default:
		c.t.Errorf("%s: unexpected message: %v", c.Name, m)
	}
}

// isPart checks the parts of a call: all under one id, in order, none missing, with the first one's
// options (PCI-01, PCI-04, PCI-10).
func (c *stormClient) isPart(id uint64, m []any) bool {
	details := m[3].(map[string]any)
	n := int(m[4].([]any)[0].(float64))
	want, running := c.running[id]
	if n != want || id <= c.lastInv != running || (running && details["ppt_scheme"] != "any") ||
		((details["progress"] == true || running) && !c.knows) {
		c.t.Errorf("%s: got part %d, want %d, of invocation %d: %v", c.Name, n, want, id, m)
	}
	if running {
		c.inParts++
	}
	c.running[id]++
	if details["progress"] != true {
		delete(c.running, id)
	}
	return running
}

func (c *stormClient) onEvent(sub uint64, args []any) {
	c.events++
	if !c.subs[sub] {
		c.t.Errorf("%s: an event of a subscription that it does not have", c.Name)
	}
	from := args[0].(string)
	n := args[1].(float64)
	if n < c.seen[from] {
		c.t.Errorf("%s: number %v of %s behind %v", c.Name, n, from, c.seen[from])
	}
	c.seen[from] = n
	of := fmt.Sprint(from, " ", sub)
	if n <= c.seenSub[of] {
		c.t.Errorf("%s: number %v of %s twice in one subscription", c.Name, n, from)
	}
	c.seenSub[of] = n
}

func (c *stormClient) onResponse(request uint64, progress bool) {
	if !c.calls[request] {
		c.t.Errorf("%s: a response to call %d, which has ended", c.Name, request)
	}
	if !progress {
		delete(c.calls, request)
		c.finals++
	}
}
