package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// toy is a minimal router with one table and a short message delay. It is correct unless flaw names
// a bug, so the tests can run the random clients and the ledger against known behaviour.
type toy struct {
	now             int64
	rnd             *rand.Rand
	agenda          []toyEvent // sorted by time
	flaw            string
	ends            []*toyConn
	ids             map[pattern]uint64
	calls           []*toyCall
	lastPublication uint64
	callees         map[uint64][]*toyConn // by registration
	turn            map[[2]uint64]int

	retained map[string]*toyRetained // by topic
	kept     []toyRetained           // all of patternWithHistory
	buffers  map[uint64]*toyBuffer   // by subscription
}

type toyEvent struct {
	at int64
	do func()
}

type toyConn struct {
	t          *toy
	s          *session
	node       int
	id         uint64
	open       bool
	gone       bool
	subs       map[uint64]pattern
	since      map[uint64]int64 // when each subscription began
	testaments []toyTestament
	order      []uint64 // the keys of subs, oldest first
	regs       map[uint64]*toyReg
	next       uint64 // the last invocation ID
	toClient   int64  // when the last message to the client arrives
	toRouter   int64  // when the last message to the router arrives
	late       []func()
	parser     codec.Parser
}

type toyReg struct {
	pattern
	invoke wamp.Invoke
	limit  uint64
}

type toyCall struct {
	from, to         *toyConn
	request, running uint64
	reg              uint64
	over             bool
}

func newToy(seed uint64, flaw string) *toy {
	return &toy{now: int64(time.Second), rnd: rand.New(rand.NewPCG(seed, 1)), flaw: flaw, ids: map[pattern]uint64{},
		callees: map[uint64][]*toyConn{}, turn: map[[2]uint64]int{},
		retained: map[string]*toyRetained{}, buffers: map[uint64]*toyBuffer{}}
}

func (t *toy) clock() int64            { return t.now }
func (t *toy) nodeCount() int          { return 3 }
func (t *toy) acceptsClients(int) bool { return true }

func (t *toy) scheduleAfter(d time.Duration, f func()) {
	e := toyEvent{t.now + int64(d), f}
	at, _ := slices.BinarySearchFunc(t.agenda, e, func(a, b toyEvent) int {
		return cmp.Or(cmp.Compare(a.at, b.at), -1)
	})
	t.agenda = slices.Insert(t.agenda, at, e)
}

func (t *toy) run(until int64) {
	for len(t.agenda) > 0 && t.agenda[0].at <= until {
		e := t.agenda[0]
		t.agenda = t.agenda[1:]
		t.now = e.at
		e.do()
	}
	t.now = until
}

func (t *toy) connect(node int, end sessionConnHandler) sessionConn {
	e := &toyConn{
		t:     t,
		s:     end.(*session),
		node:  node,
		subs:  map[uint64]pattern{},
		since: map[uint64]int64{},
		regs:  map[uint64]*toyReg{},
	}
	t.ends = append(t.ends, e)
	t.scheduleAfter(time.Millisecond, end.onOpened)
	return e
}

// send, close and stall implement sessionConn.
func (tc *toyConn) send(msg []byte) {
	msg = append([]byte(nil), msg...)
	tc.toRouter = max(tc.toRouter, tc.t.now) + int64(tc.t.rnd.IntN(int(time.Millisecond)))
	tc.t.scheduleAfter(time.Duration(tc.toRouter-tc.t.now), func() {
		if !tc.gone {
			tc.take(msg)
		}
	})
}

func (tc *toyConn) close() {
	if !tc.gone {
		tc.leave()
	}
}

func (tc *toyConn) setStalled(bool) {}

// reply sends a message to the client. Messages are queued while the client is stalled.
func (tc *toyConn) reply(msg []byte) {
	tc.toClient = max(tc.toClient, tc.t.now) + int64(tc.t.rnd.IntN(int(time.Millisecond)))
	tc.t.scheduleAfter(time.Duration(tc.toClient-tc.t.now), func() { tc.arrive(msg) })
}

func (tc *toyConn) arrive(msg []byte) {
	if tc.s.stalledSince == 0 && len(tc.late) == 0 {
		tc.s.onMessage(msg)
		return
	}

	tc.late = append(tc.late, func() { tc.s.onMessage(msg) })
	if len(tc.late) == 1 {
		tc.t.scheduleAfter(10*time.Millisecond, tc.drain)
	}
}

func (tc *toyConn) drain() {
	for len(tc.late) > 0 {
		if tc.s.stalledSince != 0 {
			tc.t.scheduleAfter(10*time.Millisecond, tc.drain)
			return
		}

		f := tc.late[0]
		tc.late = tc.late[1:]
		f()
	}
}

func (tc *toyConn) take(b []byte) {
	var m codec.Message
	s := tc.s.serializer
	if err := tc.parser.Parse(s, b, &m); err != nil {
		panic(err)
	}

	t := tc.t
	switch m.Type {
	case wamp.Hello:
		tc.id = uint64(len(t.ends)) + 1000
		tc.open = true
		for i, o := range t.ends {
			if o == tc {
				tc.id = uint64(i) + 1000
			}
		}
		tc.reply(codec.AppendWelcome(nil, s, tc.id, &codec.WelcomeDetails{}))
		t.joined(tc)

	case wamp.Goodbye:
		tc.leave()
		tc.reply(codec.AppendGoodbye(nil, s, wamp.CloseGoodbyeAndOut, ""))

	case wamp.Subscribe:
		match, _ := wamp.ParseMatch(m.Options.Match)
		p := pattern{match, string(m.URI)}
		id := t.id(p)
		if t.flaw == "ids differ" {
			id += uint64(tc.node)
		}

		tc.subs[id] = p
		tc.since[id] = t.now
		tc.order = append(removeFromList(tc.order, id), id)
		t.keepFor(id, p, s, &m)

		tc.reply(codec.AppendSubscribed(nil, s, m.Request, id))
		if m.Options.GetRetained || t.flaw == "retained for all" {
			tc.replay(id, p)
		}

	case wamp.Unsubscribe:
		if t.flaw != "unsubscribed in vain" {
			delete(tc.subs, m.ID)
			tc.order = removeFromList(tc.order, m.ID)
		}
		tc.reply(codec.AppendUnsubscribed(nil, s, m.Request))

	case wamp.Publish:
		tc.publish(&m)

	case wamp.Register:
		tc.register(&m)

	case wamp.Unregister:
		tc.drop(m.ID)
		tc.reply(codec.AppendUnregistered(nil, s, m.Request))

	case wamp.Call:
		if !tc.callMetaProcedure(&m) {
			tc.call(&m)
		}

	case wamp.Cancel:
		for _, c := range t.calls {
			if c.from == tc && c.request == m.Request && !c.over {
				c.over = true
				tc.reply(codec.AppendErrorText(nil, s, wamp.Call, c.request, wamp.ErrCanceled, ""))
				c.interrupt()
			}
		}

	case wamp.Yield, wamp.Error:
		tc.answer(&m)
	}
}

func (t *toy) id(p pattern) uint64 {
	if t.ids[p] == 0 {
		t.ids[p] = uint64(len(t.ids) + 1)
	}
	return t.ids[p]
}

func (tc *toyConn) publish(m *codec.Message) {
	t := tc.t
	t.lastPublication++
	id := t.lastPublication
	if t.flaw == "event lost" && t.rnd.IntN(50) == 0 {
		return
	}
	t.retain(tc, m, id)

	includesMe := m.Options.Has&codec.OptExcludeMe != 0 && !m.Options.ExcludeMe
	for _, subscriber := range t.ends {
		isExcludedPublisher := subscriber == tc && !includesMe && t.flaw != "own events"
		if !subscriber.open || subscriber.gone || isExcludedPublisher {
			continue
		}
		if t.flaw != "exclusion ignored" && len(m.Options.Exclude) > 0 && m.Options.Exclude[0] == subscriber.id {
			continue
		}

		for _, sub := range subscriber.order {
			p := subscriber.subs[sub]
			matchesByFlaw := t.flaw == "prefix for all" && p.match == wamp.Prefix && !wamp.IsReservedURI([]byte(p.uri))
			if !p.matches(string(m.URI)) && !matchesByFlaw {
				continue
			}
			if t.flaw == "known late elsewhere" && subscriber.node != tc.node &&
				t.now-subscriber.since[sub] < int64(time.Second) {
				continue
			}

			d := &codec.EventDetails{}
			if p.match != wamp.Exact {
				d.Topic = m.URI
			}
			if t.flaw == "publication ids differ" {
				t.lastPublication++
				id = t.lastPublication
			}
			msg := codec.AppendEvent(nil, subscriber.s.serializer, sub, id, d, t.transcode(tc, subscriber, m.Payload))

			if t.flaw == "overtaken" && t.rnd.IntN(20) == 0 {
				t.scheduleAfter(300*time.Millisecond, func() {
					if !subscriber.gone {
						subscriber.reply(msg)
					}
				})
				continue
			}
			subscriber.reply(msg)
			if t.flaw == "event twice" && t.rnd.IntN(50) == 0 {
				subscriber.reply(msg)
			}
		}
	}

	if m.Options.Acknowledge && t.flaw != "no PUBLISHED" {
		tc.reply(codec.AppendPublished(nil, tc.s.serializer, m.Request, t.lastPublication))
	}
}

func (t *toy) transcode(from, to *toyConn, p codec.Payload) codec.Payload {
	g, ok := decodeTag(from.s.serializer, p)
	if !ok {
		panic("toy: no tag")
	}
	return encodeTagPayload(to.s.serializer, g, 0)
}

func (tc *toyConn) register(m *codec.Message) {
	t := tc.t
	match, _ := wamp.ParseMatch(m.Options.Match)
	invoke := wamp.Single
	if m.Options.Has&codec.OptInvoke != 0 {
		invoke, _ = wamp.ParseInvoke(m.Options.Invoke)
	}
	p := pattern{match, string(m.URI)}
	id := t.id(p) + 500

	for _, o := range t.ends {
		r := o.regs[id]
		conflicts := r != nil && (r.invoke == wamp.Single || r.invoke != invoke)
		if conflicts && t.flaw != "two owners" {
			tc.reply(codec.AppendErrorText(nil, tc.s.serializer, wamp.Register, m.Request,
				wamp.ErrProcedureAlreadyExists, ""))
			return
		}
	}

	t.callees[id] = append(t.callees[id], tc)
	tc.regs[id] = &toyReg{p, invoke, m.Options.Concurrency}
	tc.reply(codec.AppendRegistered(nil, tc.s.serializer, m.Request, id))

	if t.flaw == "revoked" && t.rnd.IntN(10) == 0 {
		tc.drop(id)
		tc.reply(codec.AppendUnregisteredRevoked(nil, tc.s.serializer, id, "for fun"))
	}
}

func (tc *toyConn) drop(id uint64) {
	delete(tc.regs, id)
	tc.t.callees[id] = removeFromList(tc.t.callees[id], tc)
}

func (tc *toyConn) call(m *codec.Message) {
	t := tc.t
	to, id, busy := t.pick(uint64(tc.node), string(m.URI))
	if t.flaw == "call fails" && t.rnd.IntN(50) == 0 {
		tc.reply(codec.AppendErrorText(nil, tc.s.serializer, wamp.Call, m.Request, wamp.ErrCanceled, ""))
		return
	}
	if to == nil || (t.flaw == "procedure unknown" && t.rnd.IntN(50) == 0) {
		uri := wamp.ErrNoSuchProcedure
		if busy {
			uri = wamp.ErrUnavailable
		}
		tc.reply(codec.AppendErrorText(nil, tc.s.serializer, wamp.Call, m.Request, uri, ""))
		return
	}

	to.next++
	c := &toyCall{from: tc, to: to, request: m.Request, running: to.next, reg: id}
	t.calls = append(t.calls, c)

	d := &codec.InvocationDetails{}
	if to.regs[id].match != wamp.Exact {
		d.Procedure = m.URI
	}
	to.reply(codec.AppendInvocation(nil, to.s.serializer, c.running, id, d, t.transcode(tc, to, m.Payload)))

	if t.flaw == "invoked twice" && t.rnd.IntN(20) == 0 {
		to.next++
		t.calls = append(t.calls, &toyCall{from: tc, to: to, request: 0, running: to.next, reg: id, over: true})
		to.reply(codec.AppendInvocation(nil, to.s.serializer, to.next, id, d, t.transcode(tc, to, m.Payload)))
	}

	if m.Options.Timeout > 0 {
		t.scheduleAfter(time.Duration(m.Options.Timeout)*time.Millisecond, func() {
			if !c.over {
				c.over = true
				tc.reply(codec.AppendErrorText(nil, tc.s.serializer, wamp.Call, c.request, wamp.ErrTimeout, ""))
				c.interrupt()
			}
		})
	}
}

// pick selects a callee of the best matching registration, according to its invocation policy.
func (t *toy) pick(node uint64, uri string) (to *toyConn, id uint64, busy bool) {
	for match := wamp.Exact; match <= wamp.Wildcard; match++ {
		var able []*toyConn
		for _, p := range testProcedures {
			if p.match != match || !p.matches(uri) {
				continue
			}

			id = t.id(p.pattern) + 500
			for _, o := range t.callees[id] {
				if r := o.regs[id]; r.limit > 0 && o.busy(id) {
					busy = true
				} else {
					able = append(able, o)
				}
			}
			if len(able) == 0 {
				continue
			}

			switch able[0].regs[id].invoke {
			case wamp.RoundRobin:
				turn := [2]uint64{node, id}
				t.turn[turn]++
				return able[t.turn[turn]%len(able)], id, false
			case wamp.Random:
				return able[t.rnd.IntN(len(able))], id, false
			case wamp.Last:
				return able[len(able)-1], id, false
			}
			return able[0], id, false
		}
	}
	return nil, 0, busy
}

func (tc *toyConn) busy(reg uint64) bool {
	for _, c := range tc.t.calls {
		if c.to == tc && c.reg == reg && !c.over {
			return true
		}
	}
	return false
}

func (c *toyCall) interrupt() {
	if c.to.s.calleeFeatures&wamp.FeatureCallCanceling != 0 && !c.to.gone && c.to.t.flaw != "no INTERRUPT" {
		c.to.reply(codec.AppendInterrupt(nil, c.to.s.serializer, c.running, wamp.CancelKillNoWait))
	}
}

func (tc *toyConn) answer(m *codec.Message) {
	t := tc.t
	for _, c := range t.calls {
		if c.to != tc || c.running != m.Request || c.over || c.from.gone {
			continue
		}

		s := c.from.s.serializer
		if m.Type == wamp.Error {
			c.over = true
			c.from.reply(codec.AppendError(nil, s, wamp.Call, c.request, m.URI, codec.Payload{}))
			return
		}

		c.over = !m.Options.Progress
		if t.flaw == "no RESULT" && t.rnd.IntN(50) == 0 {
			return
		}
		c.from.reply(codec.AppendResult(nil, s, c.request, m.Options.Progress, t.transcode(tc, c.from, m.Payload)))
		if t.flaw == "two RESULTs" && c.over && t.rnd.IntN(50) == 0 {
			c.from.reply(codec.AppendResult(nil, s, c.request, false, t.transcode(tc, c.from, m.Payload)))
		}
	}
}

func (tc *toyConn) leave() {
	t := tc.t
	for _, p := range testProcedures {
		tc.drop(t.id(p.pattern) + 500)
	}
	tc.gone = true
	tc.subs = nil
	tc.order = nil

	if t.flaw != "no testament" {
		tc.publishTestaments()
	}
	if tc.open {
		t.left(tc)
	}

	for _, c := range t.calls {
		switch {
		case c.over:
		case c.to == tc:
			c.over = true
			if !c.from.gone && t.flaw != "callee gone in silence" {
				c.from.reply(codec.AppendErrorText(nil, c.from.s.serializer, wamp.Call, c.request, wamp.ErrCanceled,
					""))
			}
		case c.from == tc:
			c.over = true
			c.interrupt()
		}
	}
}
