package sim

import (
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A loadClient is a client of the feature load. Like a resumer, it runs the Go client's state
// machines, but its cost per event does not grow with its subscriptions or with the run.
type loadClient struct {
	scene   *loadScene
	world   *World
	name    string
	hasTwin bool
	latency time.Duration
	onMove  func() // is called when a planned move begins; may be nil

	subscriber resume.Subscriber[string] // by topic
	publisher  resume.Publisher[*loadEvent]

	node                          int
	sessions                      map[*resume.Session[string]]*loadSession
	current, previous, publishing *loadSession // as in resumingClient
	offlineUntil                  int64

	topicsToRequest, confirmedTopics []string
	isConfirmed                      map[string]bool
	unconfirmedCount                 int
	receivedBytes                    int
	bytesByConfirmation              []int // receivedBytes at each confirmation; nil unless they come one by one

	nextNumber int // is above the numbers of all events so far
	hasGap     bool
}

func newLoadClient(s *loadScene, name string) *loadClient {
	return &loadClient{
		scene: s, world: s.world, name: name, node: s.world.random.IntN(len(s.world.sites)),
		sessions: map[*resume.Session[string]]*loadSession{}, isConfirmed: map[string]bool{},
	}
}

// subscribeInTurn subscribes to the topics, with this many requests at a time.
func (c *loadClient) subscribeInTurn(topics []string, concurrency int) {
	c.topicsToRequest = topics
	if concurrency == 1 {
		c.bytesByConfirmation = []int{}
	}
	for range concurrency {
		c.requestNextTopic()
	}
}

func (c *loadClient) requestNextTopic() {
	if len(c.topicsToRequest) > 0 {
		c.unconfirmedCount++
		c.subscriber.Add(c.topicsToRequest[0])
		c.topicsToRequest = c.topicsToRequest[1:]
	}
}

// subscribe adds a subscription whose confirmation is not awaited.
func (c *loadClient) subscribe(topic string) {
	c.world.logf("%s subscribes to %s", c.name, topic)
	c.isConfirmed[topic] = true
	c.subscriber.Add(topic)
	c.runSubscriber()
}

func (c *loadClient) onStarted(topic string) {
	if c.isConfirmed[topic] {
		return
	}

	c.isConfirmed[topic] = true
	c.confirmedTopics = append(c.confirmedTopics, topic)
	c.unconfirmedCount--
	c.checkCostOfSubscriptions()
	c.requestNextTopic()
}

// checkCostOfSubscriptions compares the bytes for all confirmations with those for the first tenth.
func (c *loadClient) checkCostOfSubscriptions() {
	const minCount = 100 // below that, a periodic position makes too much difference
	if c.bytesByConfirmation == nil {
		return
	}

	c.bytesByConfirmation = append(c.bytesByConfirmation, c.receivedBytes)
	count := len(c.bytesByConfirmation)
	if count < minCount || count%10 != 0 {
		return
	}

	if tenth := c.bytesByConfirmation[count/10-1]; c.receivedBytes > 12*tenth {
		c.world.reportViolation("%s has received %d bytes for %d subscriptions, and %d for a tenth of them",
			c.name, c.receivedBytes, count, tenth)
	}
}

// connect opens a session on one of the other nodes.
func (c *loadClient) connect() {
	w := c.world
	c.node = (c.node + 1 + w.random.IntN(len(w.sites)-1)) % len(w.sites)
	if p := w.sites[c.node].process; p == nil || !p.isServing || w.now < c.offlineUntil {
		w.scheduleAfter(20*time.Millisecond, c.connect)
		return
	}

	x := c.openSession()
	x.afterWelcome = func() { c.onWelcome(x) }
	x.afterEnd = func() { c.onSessionEnd(x) }
	c.current = x

	if c.hasTwin {
		twin := c.openSession()
		twin.afterWelcome = func() {
			twin.subscribe(feedTopic, &codec.SubscribeOptions{}, nil, func(m *codec.Message) {
				c.eventOf(twin, m).reachedTwin = true
			})
		}
		x.twin = twin
	}
}

func (c *loadClient) stayAway(d time.Duration) {
	c.offlineUntil = c.world.now + int64(d)
	c.current.disconnect()
}

func (c *loadClient) onWelcome(x *loadSession) {
	x.subscribe(tables.TopicDrain, &codec.SubscribeOptions{}, nil, func(*codec.Message) {
		x.isDraining = true
		c.moveIfDraining()
	})

	x.resumeState = c.subscriber.StartSession(x.id, true)
	c.sessions[x.resumeState] = x
	c.runSubscriber()
	if c.previous == nil {
		c.publishOn(x)
	}
}

// moveIfDraining begins a planned move, unless the last one is unfinished.
func (c *loadClient) moveIfDraining() {
	x := c.current
	if x == nil || !x.isDraining || !x.hasRecovered || c.previous != nil {
		return
	}

	c.previous = x
	c.current = nil
	c.connect()
	if c.onMove != nil {
		c.onMove()
	}
}

// onRecovered ends a planned move with a flush of the old session.
func (c *loadClient) onRecovered(x *loadSession) {
	x.hasRecovered = true
	old := c.previous
	if old == nil {
		c.moveIfDraining()
		return
	}

	c.publishOn(nil)
	old.call(wamp.ProcedureFlush, codec.Payload{}, func(*codec.Message) {
		old.conn.send(codec.AppendGoodbye(nil, old.conn.serializer, wamp.CloseRealm, ""))
	})
}

func (c *loadClient) onSessionEnd(x *loadSession) {
	c.world.logf("%s ends its session on %s", c.name, x.conn.site.name)
	if x.twin != nil {
		x.twin.disconnect()
	}
	if x.resumeState != nil {
		x.resumeState.End()
		c.runSubscriber()
	}
	if c.publishing == x {
		c.publishOn(nil)
	}

	if c.current == x {
		c.current = nil
		c.world.scheduleAfter(c.world.randomDuration(0, 100*time.Millisecond), c.connect)
		return
	}

	c.previous = nil
	if c.current != nil && c.current.resumeState != nil {
		c.publishOn(c.current)
		c.moveIfDraining()
	}
}

// runSubscriber carries out the pending actions of the subscriber.
func (c *loadClient) runSubscriber() {
	for action, ok := c.subscriber.NextAction(); ok; action, ok = c.subscriber.NextAction() {
		x := c.sessions[action.Session]
		switch action.Kind {
		case resume.SubscriptionStarted:
			c.onStarted(action.Key)
		case resume.ReportGap:
			c.world.logf("%s gets the notice %s about %s", c.name, action.Gap.Reason, action.Gap.Node)
			c.scene.onGap(c, action.Gap.Reason, action.Gap.Complete, action.Gap.Subscriptions)
		case resume.SubscribePositions:
			x.subscribe(resume.PositionTopic, &codec.SubscribeOptions{Keep: true}, nil, func(m *codec.Message) {
				x.resumeState.OnPositionEvent(resume.ParsePosition(x.conn.serializer, m.Payload))
			})
		case resume.Subscribe:
			c.subscribeKept(x, action.Key)
		case resume.FlushPrevious:
			c.flushPrevious(x, c.sessions[action.Previous], action.TimerDelay)
		case resume.CallResume:
			c.world.logf("%s resumes on %s", c.name, x.conn.site.name)
			x.call(resume.Procedure, action.Request.Payload(x.conn.serializer), func(m *codec.Message) {
				x.resumeState.OnResumed(resume.ParseResult(x.conn.serializer, m.Payload))
			})
		case resume.Recovered:
			c.onRecovered(x)
		}
	}
}

func (c *loadClient) flushPrevious(x, previous *loadSession, timeout time.Duration) {
	c.world.scheduleAfter(timeout, func() {
		x.resumeState.OnPreviousFlushed()
		c.runSubscriber()
	})

	_, incoming := codec.AppendPayload(
		nil,
		previous.conn.serializer,
		[]any{},
		codec.Dict{{Key: "incoming", Value: true}},
	)
	previous.call(wamp.ProcedureFlush, incoming, func(*codec.Message) { x.resumeState.OnPreviousFlushed() })
}

func (c *loadClient) subscribeKept(x *loadSession, topic string) {
	onSubscribed := func(id uint64) { x.resumeState.OnSubscribed(topic, id) }
	x.subscribe(topic, &codec.SubscribeOptions{Keep: true}, onSubscribed, func(m *codec.Message) {
		if x.resumeState.AcceptEvent(m.Request, m.ID, false) {
			c.onEvent(c.eventOf(x, m))
		}
	})
}

func (c *loadClient) eventOf(x *loadSession, m *codec.Message) *loadEvent {
	tag, _ := decodeTag(x.conn.serializer, m.Payload)
	return c.scene.events[tag.number]
}

func (c *loadClient) onEvent(e *loadEvent) {
	switch {
	case c == c.scene.writer:
		c.world.reportViolation("%s gets its own event %d", c.name, e.number)
	case e.reachedReader:
		c.world.reportViolation("%s gets event %d twice", c.name, e.number)
	case e.number < c.nextNumber:
		c.world.reportViolation("%s gets event %d after %d", c.name, e.number, c.nextNumber-1)
	}

	e.reachedReader = true
	c.nextNumber = e.number + 1
}

// publishOn makes the client publish in a session, or queue its publications if that is nil.
func (c *loadClient) publishOn(x *loadSession) {
	c.publishing = x
	if x == nil {
		c.publisher.Pause()
		return
	}

	c.publisher.StartSession(x.id, true)
	c.runPublisher()
}

func (c *loadClient) runPublisher() {
	for x := c.publishing; x != nil; {
		next, ok := c.publisher.Next(time.Duration(c.world.now))
		if !ok {
			return
		}

		e := next.Key
		serializer := x.conn.serializer
		id := x.addRequest(func(m *codec.Message) {
			c.publisher.OnPublished(x.id, e, codec.ReceiptFromDetails(serializer, m.Dict), time.Duration(c.world.now))
			c.runPublisher()
		})
		options := &codec.PublishOptions{
			Acknowledge: true, OnceSequence: c.name, OnceSequenceNumber: next.OnceSeq, AfterReceipt: next.AfterReceipt,
		}
		payload := encodeTagPayload(serializer, messageTag{number: uint32(e.number)}, e.paddingBytes)
		x.conn.send(codec.AppendPublish(nil, serializer, id, options, e.topic, payload))
	}
}
