package integration

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

var (
	firstBoardSeed = flag.Uint64("recheck.seed", 1, "the first seed of TestMembersAreRemovedAndAdded")
	boardSeeds     = flag.Uint64("recheck.seeds", 4, "the number of seeds of TestMembersAreRemovedAndAdded")
)

// A backend removes and adds members, and repeats kleeblatt.user.recheck until it is complete.
// Meanwhile the members' clients reconnect with replay and renew their tokens, the authorizers are
// slow and sometimes fail, and one node is partitioned.
//
// No event that is published between a complete recheck and the member's return may reach a removed
// member before that return. Members that are never removed get every event once.
func TestMembersAreRemovedAndAdded(t *testing.T) {
	for seed := *firstBoardSeed; seed < *firstBoardSeed+testutil.Workload(*boardSeeds, 1); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			newBoardRun(t, seed).run()
		})
	}
}

var boardTopics = []string{"board.0", "board.1"}

// boardRun is one seeded run.
type boardRun struct {
	*boardWorld
	random      *rand.Rand
	pages       []*boardPage
	memberships []*boardMembership // those that change
	publishers  []*simtest.Tenant  // one per node
	published   map[string][]int   // the numbers of the events, by topic
	lastEvent   int
	counts      map[string]int
}

// boardMembership is the backend's state of a user on a board.
type boardMembership struct {
	user, topic string
	caller      *simtest.Tenant // the session of the recheck in flight, or nil
	isConfirmed bool            // a recheck that began after the last change was complete
	lastVisible int             // the last event that a removed user may get, once isConfirmed is set
}

// boardPage is a client that keeps all boards that it may subscribe to, as the client specification
// describes.
type boardPage struct {
	user       string
	isStable   bool // the user is never removed
	session    *simtest.Tenant
	topicsByID map[json.Number]string
	awaited    int // the SUBSCRIBEs of this session without a final response
	position   any
	seen       [][]any
	received   map[string][]int
}

func newBoardRun(t *testing.T, seed uint64) *boardRun {
	r := &boardRun{
		boardWorld: newBoardWorld(t, "a", "b", "c"), random: rand.New(rand.NewPCG(seed, 0)),
		published: map[string][]int{}, counts: map[string]int{},
	}
	r.addAuthorizer(1, "boards")
	r.addAuthorizer(2, "boards")
	for node := range r.Nodes {
		r.publishers = append(r.publishers, r.joinBackend(node, "boards"))
	}
	for i := range 6 {
		user := fmt.Sprint("user", i)
		isStable := i < 2
		for _, topic := range boardTopics {
			r.isAllowed[user+" "+topic] = true
			if !isStable {
				r.memberships = append(r.memberships, &boardMembership{user: user, topic: topic, isConfirmed: true})
			}
		}
		for range 2 {
			p := &boardPage{user: user, isStable: isStable, received: map[string][]int{}}
			r.pages = append(r.pages, p)
			r.reconnect(p)
		}
	}
	r.settle(time.Second)
	r.Latency = time.Duration(1+r.random.IntN(20)) * time.Millisecond
	r.delay = func() time.Duration { return time.Duration(r.random.ExpFloat64() * float64(200*time.Millisecond)) }
	return r
}

func (r *boardRun) run() {
	const steps, step = 1200, 50 * time.Millisecond
	partitionStep, isolated := 200+r.random.IntN(500), r.Nodes[r.random.IntN(3)]
	healStep, outageStep := partitionStep+20+r.random.IntN(160), r.random.IntN(steps-40)
	for i := range steps {
		if i == partitionStep || i == healStep {
			r.setIsolated(isolated, i == partitionStep)
		}
		r.isDown = i >= outageStep && i < outageStep+20
		p := r.pages[r.random.IntN(len(r.pages))]
		switch x := r.random.IntN(100); {
		case x < 6:
			r.toggle(r.memberships[r.random.IntN(len(r.memberships))])
		case x < 16 && p.awaited == 0:
			r.counts["reconnects"]++
			r.reconnect(p)
		case x < 30:
			r.counts["renewals"]++
			r.renew(p.session, p.user)
		}
		r.publishEvent()
		r.settle(step)
	}
	r.settle(15 * time.Second)
	for _, p := range r.pages {
		for _, topic := range boardTopics {
			got := slices.Sorted(slices.Values(p.received[topic]))
			if p.isStable && !slices.Equal(got, r.published[topic]) {
				r.T.Errorf("%s got %d events of %s, want each of %d once",
					p.user, len(got), topic, len(r.published[topic]))
			}
		}
	}
	for _, name := range []string{"complete removals", "incomplete rechecks", "revocations", "reconnects", "renewals"} {
		if r.counts[name] == 0 {
			r.T.Errorf("the run has no %s", name)
		}
	}
	r.T.Log(r.lastEvent, "events,", r.counts)
}

func (r *boardRun) setIsolated(n *simtest.Node, isIsolated bool) {
	r.Isolated[n.Name()] = isIsolated
	for _, other := range r.Nodes {
		if other != n && !isIsolated {
			r.SetMember(other, n, true)
		}
	}
}

func (r *boardRun) publishEvent() {
	topic := boardTopics[r.random.IntN(len(boardTopics))]
	r.lastEvent++
	r.published[topic] = append(r.published[topic], r.lastEvent)
	r.publishers[r.random.IntN(len(r.publishers))].Send(fmt.Appendf(nil, `[16,1,{},%q,[%d]]`, topic, r.lastEvent))
}

// toggle removes or adds a member, and abandons the recheck for the previous change.
func (r *boardRun) toggle(m *boardMembership) {
	key := m.user + " " + m.topic
	r.isAllowed[key] = !r.isAllowed[key]
	m.isConfirmed = false
	m.caller = nil
}

// settle lets time pass, in which the backend and the pages handle their messages.
func (r *boardRun) settle(d time.Duration) {
	for ; d > 0; d -= boardStep {
		r.serve()
		for _, m := range r.memberships {
			r.confirm(m)
		}
		for _, p := range r.pages {
			for len(p.session.Received) > 0 {
				message := p.session.Received[0]
				p.session.Received = p.session.Received[1:]
				r.handle(p, decode(r.T, message))
			}
		}
		r.Advance(boardStep)
	}
}

// confirm calls kleeblatt.user.recheck on a random node until the result is complete.
func (r *boardRun) confirm(m *boardMembership) {
	switch {
	case m.isConfirmed:
	case m.caller == nil:
		if r.random.IntN(10) == 0 {
			m.caller = r.joinBackend(r.random.IntN(len(r.Nodes)), "boards")
			m.caller.Send([]byte(recheckCall(m.user)))
		}
	case len(m.caller.Received) > 0:
		m.isConfirmed = m.caller.Take() == r.recheckResult()
		m.lastVisible = r.lastEvent
		m.caller.Leave()
		m.caller = nil
		if !m.isConfirmed {
			r.counts["incomplete rechecks"]++
		} else if !r.isAllowed[m.user+" "+m.topic] {
			r.counts["complete removals"]++
		}
	}
}

func (r *boardRun) reconnect(p *boardPage) {
	if p.session != nil {
		p.session.Leave()
	}
	p.session, _ = r.loginAs(r.random.IntN(len(r.Nodes)), "boards", r.token(p.user), allFeatures)
	p.topicsByID = map[json.Number]string{}
	p.awaited = len(boardTopics)
	p.session.Send(fmt.Appendf(nil, `[32,100,{"x_keep":true},%q]`, wamp.TopicPosition))
	for i := range boardTopics {
		p.subscribe(i)
	}
}

// subscribe requests a board. The request id is the board's index plus one.
func (p *boardPage) subscribe(board int) {
	p.session.Send(fmt.Appendf(nil, `[32,%d,{"x_keep":true},%q]`, board+1, boardTopics[board]))
}

func (r *boardRun) handle(p *boardPage, m []any) {
	number := func(i int) int {
		n, _ := m[i].(json.Number).Int64()
		return int(n)
	}
	switch wamp.MessageType(number(0)) {
	case wamp.Subscribed:
		if number(1) <= len(boardTopics) {
			p.topicsByID[m[2].(json.Number)] = boardTopics[number(1)-1]
			p.onSubscribeDone()
		}
	case wamp.Error:
		isSubscribe := wamp.MessageType(number(1)) == wamp.Subscribe
		switch text := fmt.Sprint(m[4:]); {
		case !isSubscribe || (p.isStable && strings.Contains(text, "denied it")):
			r.T.Fatalf("%s got %v", p.user, m)
		case strings.Contains(text, "the authorizer") && !strings.Contains(text, "denied it"):
			p.subscribe(number(2) - 1) // the authorizer has failed
		default:
			p.onSubscribeDone()
		}
	case wamp.Unsubscribed:
		r.counts["revocations"]++
	case wamp.Event:
		args := m[4].([]any)
		topic, isBoard := p.topicsByID[m[1].(json.Number)]
		if !isBoard {
			p.position = args[0]
			p.seen = [][]any{}
			return
		}
		event, _ := args[0].(json.Number).Int64()
		p.seen = append(p.seen, m[1:3])
		p.received[topic] = append(p.received[topic], int(event))
		for _, x := range r.memberships {
			if x.user == p.user && x.topic == topic && x.isConfirmed && !r.isAllowed[p.user+" "+topic] &&
				int(event) > x.lastVisible {
				r.T.Fatalf("%s got event %d of %s, although the removal was complete after event %d",
					p.user, event, topic, x.lastVisible)
			}
		}
	case wamp.Result:
	default:
		r.T.Fatalf("%s got %v", p.user, m)
	}
}

// onSubscribeDone resumes when all boards have a response.
func (p *boardPage) onSubscribeDone() {
	p.awaited--
	if p.awaited > 0 {
		return
	}
	ids := []json.Number{}
	for id := range p.topicsByID {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	args, _ := json.Marshal([]any{p.position, p.seen, ids})
	p.session.Send(fmt.Appendf(nil, `[48,101,{},%q,%s]`, wamp.ProcedureResume, args))
}
