package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The feature lists checks that a list has what has been confirmed. In each round, a visitor logs
// in, joins a topic's presence, leaves it and logs out. After each response, a reader on another
// node at once reads a list that the request has changed. Without a fault, and if the two nodes are
// near each other, that list must show the change.

const (
	ruleConfirmedLists = "lists have what has been confirmed"

	listsRealm        = "vault.lists" // matches tokenRealmTemplate, so the ledger does not record it
	listRoundInterval = 2 * time.Second
	listRoundTimeout  = 5 * time.Second

	// With these delays, the nodes of a near network respond in time.
	maxNearClusterLoopDelay = time.Millisecond
	maxNearWorkerDelay      = 20 * time.Millisecond
)

func listHooks(w *World) featureHooks {
	return featureHooks{
		adjustParams: func(d *runParams) {
			d.maxClusterLoopDelay = min(d.maxClusterLoopDelay, maxNearClusterLoopDelay)
			d.maxWorkerDelay = min(d.maxWorkerDelay, maxNearWorkerDelay)
			d.maxMailboxDelay = min(d.maxMailboxDelay, maxNearWorkerDelay)
			d.packetLossRate = 0
		},
		start: func(wl *workload) {
			roundCount := 0
			w.repeat(listRoundInterval, func() {
				if !wl.clients.isStopped && wl.nodeCount() > 1 {
					roundCount++
					startListRound(wl, roundCount)
				}
			})
		},
	}
}

// listRound is one visit. It ends early if a request fails.
type listRound struct {
	workload        *workload
	visitor, reader *listClient
	topic           string
	startedAt       int64
}

// listClient is a connection that waits for one message at a time.
type listClient struct {
	round     *listRound
	conn      *clientConn
	user      string
	sessionID uint64

	awaitedType wamp.MessageType
	onAwaited   func(*codec.Message)
}

func startListRound(wl *workload, number int) {
	w := wl.world
	r := &listRound{workload: wl, topic: fmt.Sprint("lobby.", number), startedAt: w.now}
	readerNode := w.random.IntN(wl.nodeCount())
	visitorNode := (readerNode + 1 + w.random.IntN(wl.nodeCount()-1)) % wl.nodeCount()

	r.reader = r.connect(readerNode, "reader", func() {
		r.visitor = r.connect(visitorNode, fmt.Sprint("guest", number), func() {
			r.checkSessions("WELCOME", true, r.join)
		})
	})
	w.scheduleAfter(listRoundTimeout, r.end)
}

func (r *listRound) join() {
	r.visitor.subscribe(r.topic, wamp.Subscribed, func(m *codec.Message) {
		subscriptionID := m.ID
		leave := func() { r.leave(subscriptionID) }
		if r.workload.world.withProbability(0.5) {
			r.checkMembers("SUBSCRIBED", true, leave)
		} else {
			r.checkFirstMemberList(leave)
		}
	})
}

func (r *listRound) leave(subscriptionID uint64) {
	c := r.visitor
	c.request(codec.AppendUnsubscribe(nil, c.conn.serializer, 1, subscriptionID), wamp.Unsubscribed,
		func(*codec.Message) { r.checkMembers("UNSUBSCRIBED", false, r.logOut) })
}

func (r *listRound) logOut() {
	c := r.visitor
	c.request(codec.AppendGoodbye(nil, c.conn.serializer, wamp.CloseRealm, ""), wamp.Goodbye,
		func(*codec.Message) { r.checkSessions("GOODBYE", false, r.end) })
}

func (r *listRound) end() {
	r.reader.conn.close()
	if r.visitor != nil {
		r.visitor.conn.close()
	}
}

func (r *listRound) checkSessions(response string, mustBeListed bool, next func()) {
	r.reader.call(wamp.ProcedureSessionList, nil, func(m *codec.Message) {
		args, _ := codec.ReadPayload(r.reader.conn.serializer, m.Payload)
		isListed := false
		eachListItem(args[0], func(id any) { isListed = isListed || id == r.visitor.sessionID })

		r.check(wamp.ProcedureSessionList, response, isListed, mustBeListed)
		next()
	})
}

func (r *listRound) checkMembers(response string, mustBeListed bool, next func()) {
	r.reader.call(wamp.ProcedurePresenceList, []any{r.topic}, func(m *codec.Message) {
		s := r.reader.conn.serializer
		members := resume.ParseMembers(s, codec.EncodedArguments(s, m.Payload)[0])

		r.check(wamp.ProcedurePresenceList, response, r.hasVisitor(members), mustBeListed)
		next()
	})
}

func (r *listRound) checkFirstMemberList(next func()) {
	r.reader.subscribe(r.topic, wamp.Event, func(m *codec.Message) {
		var members resume.Members
		members.Apply(r.reader.conn.serializer, m.Payload)

		r.check("the first member list", "SUBSCRIBED", r.hasVisitor(members.All()), true)
		next()
	})
}

func (r *listRound) hasVisitor(members []resume.Member) bool {
	return slices.ContainsFunc(members, func(m resume.Member) bool { return m.AuthID == r.visitor.user })
}

func (r *listRound) check(list, response string, isListed, mustBeListed bool) {
	w := r.workload.world
	if !r.isGuaranteed() {
		return
	}

	w.counters.ConfirmedListReads++
	if isListed != mustBeListed {
		w.reportViolation("%s: %s on %v is wrong about %s (listed: %v), although %v had sent its %s",
			ruleConfirmedLists, list, r.reader.conn.process, r.visitor.user, isListed, r.visitor.conn.process, response)
	}
}

// isGuaranteed reports whether the nodes of the two clients are near each other, and nothing has
// recently kept one from responding in time. It does not ask the nodes which peers they wait for.
func (r *listRound) isGuaranteed() bool {
	wl := r.workload
	w := wl.world
	if !w.params.hasNearNetwork() || wl.hasLargeEvents {
		return false
	}

	a := r.reader.conn.process
	b := r.visitor.conn.process
	since := r.startedAt - wl.ledger.tolerances.faultRecovery
	for _, p := range []*process{a, b} {
		if p.readyAt > since || w.hasDuplicateNode(p.site.name) {
			return false
		}
	}
	return w.faultJournal.faultLevel(a.site.index, b.site.index, since, w.now) == faultLevelHealthy
}

// connect logs a user in on a node, and then calls next.
func (r *listRound) connect(node int, user string, next func()) *listClient {
	c := &listClient{round: r, user: user, awaitedType: wamp.Welcome}
	c.onAwaited = func(m *codec.Message) {
		c.sessionID = m.Request
		next()
	}
	c.conn = r.workload.world.openClient(node, c)
	return c
}

func (c *listClient) request(msg []byte, awaited wamp.MessageType, then func(*codec.Message)) {
	c.awaitedType = awaited
	c.onAwaited = then
	c.conn.send(msg)
}

func (c *listClient) call(procedure string, args []any, then func(*codec.Message)) {
	_, p := codec.AppendPayload(nil, c.conn.serializer, args, nil)
	c.request(codec.AppendCall(nil, c.conn.serializer, 1, nil, procedure, p), wamp.Result, then)
}

func (c *listClient) subscribe(topic string, awaited wamp.MessageType, then func(*codec.Message)) {
	msg, _ := codec.FromJSON(nil, c.conn.serializer, fmt.Appendf(nil, `[32,1,{"x_presence":true},%q]`, topic))
	c.request(msg, awaited, then)
}

func (c *listClient) onOpened() {
	hello := codec.HelloDetails{
		Agent:       ownAgent,
		Roles:       wamp.Roles{Caller: true, Subscriber: true},
		AuthMethods: []string{"ticket"},
	}
	c.conn.send(codec.AppendHello(nil, c.conn.serializer, listsRealm, &hello))
}

func (c *listClient) onMessage(msg []byte) {
	var parser codec.Parser
	var m codec.Message
	if err := parser.Parse(c.conn.serializer, msg, &m); err != nil {
		c.round.workload.world.reportViolation("%s: %v sent an unreadable message: %v",
			ruleConfirmedLists, c.conn.process, err)
		return
	}

	switch m.Type {
	case wamp.Challenge:
		const expires = startUnixMillis/1000 + int64(2*durationAboveMaxClockSkew/time.Second)
		token := simnode.Token(fmt.Sprintf(`{"sub":%q,"exp":%d}`, c.user, expires))
		c.conn.send(codec.AppendAuthenticate(nil, c.conn.serializer, token, nil))
	case c.awaitedType:
		c.awaitedType = 0
		c.onAwaited(&m)
	case wamp.Error, wamp.Abort, wamp.Goodbye:
		c.round.end()
	}
}

// closed does nothing, because the node closes the visitor's connection before the last check, and
// a round that has stopped ends after listRoundTimeout.
func (c *listClient) closed() {}
