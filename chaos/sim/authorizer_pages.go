package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// boardClient is a session in boardRealm.
type boardClient struct {
	app       *boardApp
	conn      *clientConn
	token     string // "" for the backend
	onWelcome func()
	onPush    func(*codec.Message) // gets the messages that are not responses

	hasJoined      bool
	lastRequestID  uint64
	pending        []boardRequest // oldest first
	lastResponseAt int64
}

type boardRequest struct {
	id          uint64
	messageType wamp.MessageType
	sentAt      int64
	onResponse  func(*codec.Message)
}

func (a *boardApp) connect(s *site, token string) *boardClient {
	c := &boardClient{app: a, token: token, onPush: func(*codec.Message) {}}
	c.conn = a.world.openClient(s.index, c)
	c.conn.serializer = wamp.JSON
	return c
}

// request sends a message with the next request id and the given further fields. onResponse is nil
// if it has no response.
func (c *boardClient) request(t wamp.MessageType, onResponse func(*codec.Message), fields string, args ...any) {
	c.lastRequestID++
	if onResponse != nil {
		c.pending = append(c.pending, boardRequest{c.lastRequestID, t, c.app.world.now, onResponse})
	}

	msg := fmt.Appendf(nil, "[%d,%d,%s]", t, c.lastRequestID, fmt.Sprintf(fields, args...))
	c.app.world.logf("%v sends %.100s", c, msg)
	c.conn.send(msg)
}

func (c *boardClient) String() string {
	return fmt.Sprintf("board client %x of %v", c.conn.nodeEnd.id, c.conn.process)
}

func (c *boardClient) onOpened() {
	hello := codec.HelloDetails{Agent: ownAgent, Roles: wamp.Roles{
		Publisher: true, Caller: true, Subscriber: true, Callee: true,
		SubscriberFeatures: wamp.FeatureSubscriptionRevocation,
		CalleeFeatures:     wamp.FeatureRegistrationRevocation | wamp.FeatureSharedRegistration,
	}}
	if c.token != "" {
		hello.AuthMethods = []string{auth.MethodTicket}
	}

	c.conn.send(codec.AppendHello(nil, wamp.JSON, boardRealm, &hello))
}

func (c *boardClient) closed() {}

func (c *boardClient) onMessage(msg []byte) {
	w := c.app.world
	var parser codec.Parser
	var m codec.Message
	if err := parser.Parse(wamp.JSON, msg, &m); err != nil {
		w.reportViolation("authorizer: %v got an unreadable message: %v", c, err)
		return
	}
	w.logf("%v gets %.200s", c, string(msg))

	i := slices.IndexFunc(c.pending, func(r boardRequest) bool { return r.id == m.Request })
	switch {
	case m.Type == wamp.Challenge:
		c.conn.send(codec.AppendAuthenticate(nil, wamp.JSON, c.token, nil))
	case m.Type == wamp.Welcome:
		c.hasJoined = true
		c.onWelcome()
	case m.Type == wamp.Goodbye || m.Type == wamp.Abort:
		if c.hasJoined && string(m.URI) != wamp.CloseSystemShutdown && !c.app.relay.mayEnd(c, &m) {
			w.reportViolation("authorizer: %v is ended with %s", c, msg)
		}
		c.conn.close()
	case m.Request == 0 || m.Type == wamp.Event || m.Type == wamp.Invocation || m.Type == wamp.Interrupt:
		c.onPush(&m)
	case i < 0:
		w.reportViolation("authorizer: %v gets %s without a request", c, msg)
	default:
		c.pending[i].onResponse(&m)
		c.pending = slices.Delete(c.pending, i, i+1)
		c.lastResponseAt = w.now
	}
}

// boardPage is one session of a user.
type boardPage struct {
	*boardClient
	index         int // in boardApp.pages
	user          string
	subscriptions []boardSubscription

	claim, confirmedClaim int // the value of a claim in the last token that was sent, and in the last that was accepted
	claimChangeCount      int // the renewals that may have changed the claim
	pendingClaimChanges   int

	noteReader              *boardService
	notesSent, notesArrived uint64
	wasReset                bool
}

type boardSubscription struct {
	id          uint64
	board       string
	requestedAt int64
}

func boardToken(user string, claim int) string {
	return simnode.Token(fmt.Sprintf(`{"sub":%q,"team":%d,"exp":%d}`,
		user, claim, startUnixMillis/1000+int64(2*durationAboveMaxClockSkew/time.Second)))
}

// startPages runs one page of a user after the other, all with the same random mix of actions.
func (a *boardApp) startPages(user string) {
	w := a.world
	actions := []func(*boardPage){(*boardPage).subscribeToSome}
	for _, action := range []func(*boardPage){
		(*boardPage).ping, (*boardPage).renew, (*boardPage).changeClaims, (*boardPage).publishNote,
		(*boardPage).publishToBoard,
		(*boardPage).register, (*boardPage).addTestament, (*boardPage).unsubscribe,
	} {
		actions = append(actions, slices.Repeat([]func(*boardPage){action}, w.random.IntN(3))...)
	}

	leaveShare := pickRandom(w.random, []float64{0, 0, 0.1, 0.5})
	var p *boardPage
	a.repeat(1500*time.Millisecond, func() {
		switch {
		case p == nil || p.conn.isClosed:
			p = &boardPage{
				boardClient: a.connect(pickRandom(w.random, w.sites), boardToken(user, 0)),
				index:       len(a.pages),
				user:        user,
			}
			p.onWelcome = p.subscribeToSome
			p.onPush = p.checkPush
			a.pages = append(a.pages, p)
		case p.hasJoined && len(p.pending) < 3*boardCount:
			for range 1 + w.random.IntN(3) {
				pickRandom(w.random, actions)(p)
			}
			if w.withProbability(leaveShare) {
				p.leave()
			}
		}
	})
}

func (p *boardPage) subscribeToSome() {
	w := p.app.world
	for range 1 + w.random.IntN(boardCount) {
		board := p.app.randomBoard()
		sentAt := w.now
		claimChanges := p.claimChangeCount

		p.request(wamp.Subscribe, func(m *codec.Message) {
			switch {
			case m.Type == wamp.Subscribed:
				p.checkGrant(board, sentAt)
				if p.indexOf(m.ID) < 0 {
					p.subscriptions = append(p.subscriptions, boardSubscription{m.ID, board, sentAt})
				}
			case string(m.URI) == wamp.ErrNotAuthorized && claimChanges == p.claimChangeCount:
				// new claims fail a pending request
				p.checkDenial(board, sentAt)
			}
		}, `{},%q`, board)
	}
}

func (p *boardPage) indexOf(subscriptionID uint64) int {
	return slices.IndexFunc(p.subscriptions, func(s boardSubscription) bool { return s.id == subscriptionID })
}

func (p *boardPage) removeSubscription(id uint64) {
	p.subscriptions = slices.DeleteFunc(p.subscriptions, func(s boardSubscription) bool { return s.id == id })
}

func (p *boardPage) unsubscribe() {
	if len(p.subscriptions) > 0 {
		id := pickRandom(p.app.world.random, p.subscriptions).id
		p.request(wamp.Unsubscribe, func(*codec.Message) { p.removeSubscription(id) }, "%d", id)
	}
}

func (p *boardPage) ping() {
	if p.app.world.params.idBits == 53 { // otherwise a subscription may have the id 1
		p.request(wamp.Unsubscribe, func(m *codec.Message) { p.checkPong(m.Request) }, "1")
	}
}

func (p *boardPage) changeClaims() {
	p.claim++
	p.renew()
}

func (p *boardPage) renew() {
	claim := p.claim
	sentAt := p.app.world.now
	mayChangeClaims := claim != p.confirmedClaim || p.pendingClaimChanges > 0
	if mayChangeClaims {
		p.claimChangeCount++
		p.pendingClaimChanges++
	}

	p.request(wamp.Call, func(m *codec.Message) {
		if mayChangeClaims {
			p.pendingClaimChanges--
		} else {
			p.checkDelay("a renewal with unchanged claims", sentAt)
		}
		if m.Type == wamp.Result {
			p.confirmedClaim = claim
		}
	}, `{},%q,[%q]`, wamp.ProcedureRenew, boardToken(p.user, claim))
}

// publishNote publishes a numbered event, which the backend's session on the same process must get.
func (p *boardPage) publishNote() {
	service := p.app.services[p.conn.process]
	if service == nil || !service.getsNotes {
		return
	}
	if p.noteReader != nil && p.noteReader != service {
		return
	}

	p.noteReader = service
	p.notesSent++
	p.request(wamp.Publish, nil, `{},%q,[%d,%d]`, noteTopic, p.index, p.notesSent)
}

func (p *boardPage) publishToBoard() {
	board := p.app.randomBoard()
	sentAt := p.app.world.now
	p.request(wamp.Publish, func(m *codec.Message) {
		if m.Type == wamp.Published {
			p.checkGrant(board, sentAt)
		}
	}, `{"acknowledge":true},%q,[%[1]q,%d]`, board, sentAt)
}

func (p *boardPage) register() {
	board := p.app.randomBoard()
	sentAt := p.app.world.now
	p.request(wamp.Register, func(m *codec.Message) {
		if m.Type == wamp.Registered {
			p.checkGrant(board, sentAt)
		}
	}, `{"invoke":"roundrobin"},%q`, board)
}

func (p *boardPage) addTestament() {
	p.request(wamp.Call, func(*codec.Message) {}, `{},%q,[%q,[%[2]q,%d],{}]`,
		wamp.ProcedureAddTestament, p.app.randomBoard(), p.app.world.now)
}

// leave publishes a last note, and closes the connection without waiting for any response.
func (p *boardPage) leave() {
	p.publishNote()

	switch p.app.world.random.IntN(4) {
	case 0:
		p.wasReset = true
		p.conn.close()
		return
	case 1:
		p.conn.send(codec.AppendGoodbye(nil, wamp.JSON, wamp.CloseGoodbyeAndOut, ""))
	}

	p.conn.isClosed = true
	p.conn.outgoingPipe.endStream(nil)
}
