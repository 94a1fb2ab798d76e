package clientcheck

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Fields is a command, reply or event of the adapter protocol, with the types of encoding/json.
type Fields = map[string]any

// A moment is the number of one of the checker's inputs, from 1. The zero value means that
// something has not happened.
type moment int

// A command is a command of the runner, and the object that it creates.
type command struct {
	name   string
	op     string
	fields Fields
	target *command // nil for connect and for the commands of callbacks
	client *client

	issuedAt, repliedAt moment
	succeeded           bool
	issuedTime          time.Duration
	endedAt             moment // when the application began to unsubscribe, leave, close or cancel

	handler   *handler // of a subscribe
	lastShown Fields   // the latest members of a join, or view of a sync
	itemsRead int      // of a stream
}

func (c *command) option(name string) any { return dict(c.fields["options"])[name] }

// isOnce reports whether a publication is retried, which is the default.
func (c *command) isOnce() bool { return c.option("once") != false && !c.client.isBackend() }

func (c *command) topic() string { return text(c.fields["topic"]) }

// isOpen reports whether the application still uses the object.
func (c *command) isOpen() bool {
	return c.succeeded && c.endedAt == 0 && c.client.connect.endedAt == 0
}

// A client is the object of a connect command.
type client struct {
	connect *command
	// interruptions are the moments at which a session ended without the client's GOODBYE.
	interruptions []moment
	// sessionChanges are the moments at which a session began or took over subscriptions, or a
	// connection ended.
	sessionChanges []moment
	// keptDeliveries are the live events of all handlers with keep.
	keptDeliveries []delivery
	// receivedValues are the live events with retain on all connections. They have no handler.
	receivedValues []delivery
	// hasUnnoticedLoss is set from an interruption until the client reports it.
	hasUnnoticedLoss bool
	sessions, tokens int

	handlersByTopic map[string][]*handler
	publications    []*publication
	closing         *command // nil until the application closes the client
}

// isBackend reports whether the client publishes over HTTP, one event at a time.
func (cl *client) isBackend() bool { return cl.connect.fields["backend"] != nil }

// Notices lists the reasons of the gap notices that a run's node faults can cause.
type Notices struct {
	Always []string
	// AfterFault applies only to subscriptions that were confirmed after the first node fault
	// began.
	AfterFault []string
}

// A Checker checks one run. It is not safe for concurrent use.
type Checker struct {
	notices Notices

	now          moment
	commands     []*command
	byName       map[string]*command
	publications []*publication
	byNumber     map[int]*publication // except those of relays
	byTopic      map[string][]*publication
	relays       map[string]*relay // by the topic to which they publish
	invocations  map[int]int       // how often the callee has got each stream or record

	firstNodeFault moment
	outages        []period
	cuts           []period // in which a fault took effect
	lacksMajority  bool
	faultsEndedAt  moment

	violations []string

	clock  time.Duration
	counts Outcomes
}

// A period includes both of its ends.
type period struct{ from, to moment }

const never = moment(1<<31 - 1)

func (p period) containsAny(moments []moment) bool {
	return slices.ContainsFunc(moments, func(m moment) bool { return p.from <= m && m <= p.to })
}

func (p period) overlaps(other period) bool { return other.from <= p.to && p.from <= other.to }

// New returns a checker that accepts only these gap notices.
func New(notices Notices) *Checker {
	return &Checker{
		notices:     notices,
		byName:      map[string]*command{},
		byNumber:    map[int]*publication{},
		byTopic:     map[string][]*publication{},
		relays:      map[string]*relay{},
		invocations: map[int]int{},
		counts:      Outcomes{},
	}
}

func (c *Checker) tick() moment {
	c.now++
	return c.now
}

func (c *Checker) violate(format string, args ...any) {
	c.violations = append(c.violations, fmt.Sprintf(format, args...))
}

// Command records a command under a unique name. Its field "on" is the name of an earlier command.
func (c *Checker) Command(name string, fields Fields) {
	cmd := &command{
		name:     name,
		op:       text(fields["op"]),
		fields:   fields,
		target:   c.byName[text(fields["on"])],
		issuedAt: c.tick(),

		issuedTime: c.clock,
	}
	c.commands = append(c.commands, cmd)
	c.byName[name] = cmd
	if cmd.target != nil {
		cmd.client = cmd.target.client
	}
	switch cmd.op {
	case "connect":
		cmd.client = &client{connect: cmd, handlersByTopic: map[string][]*handler{}}
	case "publish":
		p := c.addPublication(cmd)
		c.byNumber[p.number] = p
	case "subscribe":
		c.addHandler(cmd)
	case "unsubscribe", "leave", "close", "cancel":
		if cmd.target.endedAt == 0 {
			cmd.target.endedAt = c.now
		}
		if cmd.target.op == "connect" {
			cmd.client.closing = cmd
		}
	}
}

func (c *Checker) addPublication(cmd *command) *publication {
	p := &publication{command: cmd, number: argument(cmd.fields, 0)}
	c.publications = append(c.publications, p)
	c.byTopic[p.topic()] = append(c.byTopic[p.topic()], p)
	p.client.publications = append(p.client.publications, p)
	return p
}

func (c *Checker) addHandler(cmd *command) {
	cmd.handler = &handler{command: cmd, firstDelivery: map[*publication]delivery{}}
	handlers := cmd.client.handlersByTopic
	handlers[cmd.topic()] = append(handlers[cmd.topic()], cmd.handler)

	if topic := cmd.handler.relayTopic(); topic != "" && c.relays[topic] == nil {
		c.relays[topic] = &relay{client: cmd.client, byNumber: map[int]*publication{}}
	}
}

// Reply records the reply to a command.
func (c *Checker) Reply(name string, reply Fields) {
	cmd := c.byName[name]
	if cmd.repliedAt != 0 {
		c.violate("%s has a second reply", name)
	}
	cmd.repliedAt = c.tick()
	cmd.succeeded = reply["error"] == nil
	if uri := text(dict(reply["error"])["uri"]); !cmd.succeeded && !c.mayFail(cmd, uri) {
		c.violate("%s fails with %s", name, uri)
	}
	if !cmd.succeeded && (cmd.op == "call" || cmd.op == "publish") {
		c.count(cmd.client, Failed)
	}
	if cmd.succeeded && cmd.op == "call" && argument(dict(reply["ok"]), 0) != argument(cmd.fields, 0) {
		c.violate("%s has the result of another call: %v", name, reply["ok"])
	}
	if cmd.succeeded && cmd.op == "next" {
		c.checkItem(cmd.target, dict(reply["ok"]))
	}
	if cmd.succeeded && (cmd.op == "flush" || (cmd.client != nil && cmd == cmd.client.closing)) {
		c.checkAcknowledged(cmd)
	}
}

// mayFail reports whether the client specification allows this error.
func (c *Checker) mayFail(cmd *command, uri string) bool {
	if cmd.client != nil && cmd.client.connect.endedAt != 0 && cmd.op != "close" {
		return true
	}
	if cmd.op == "call" || (cmd.op == "publish" && cmd.client.isBackend()) {
		isInOutage := slices.ContainsFunc(c.outages, period{cmd.issuedAt, c.now}.overlaps)
		return isInOutage && (isLostCall(uri) || uri == "wamp.error.timeout")
	}

	switch uri {
	case "wamp.error.canceled":
		return cmd.endedAt != 0
	case "kleeblatt.error.may_have_run":
		return cmd.op == "publish" && !cmd.isOnce()
	case "wamp.error.no_such_procedure": // the callee is reconnecting
		return cmd.op == "stream"
	case "wamp.error.invalid_argument":
		return cmd.op == "join" && slices.ContainsFunc(c.commands, func(other *command) bool {
			return other.op == "join" && other.client == cmd.client && other.topic() == cmd.topic() && other.isOpen()
		})
	}
	return false
}

// Event records an event of the object that a command has created.
func (c *Checker) Event(name, event string, fields Fields) {
	cmd := c.byName[name]
	c.tick()
	c.countEvent(cmd, event, fields)

	switch event {
	case "event":
		c.recordDelivery(cmd.handler, fields)
	case "relayed":
		c.recordRelayed(cmd.handler, fields)
	case "gap":
		c.recordNotice(cmd.handler, fields)
	case "lost":
		// Until the client notices the loss, it can hand a topic over to the lost session. An event
		// that the old session delivers in that time therefore does not show that the subscription
		// has been restored.
		if cl := cmd.client; cl.hasUnnoticedLoss {
			cl.hasUnnoticedLoss = false
			cl.interruptions = append(cl.interruptions, c.now)
		}
	case "members":
		cmd.lastShown = fields
	case "view":
		cmd.lastShown = fields
		c.checkView(cmd)
	case "invocation":
		c.recordInvocation(cmd, argument(fields, 0))
	case "ended", "closed", "user_changed", "not_recorded":
		c.violate("%s reports %s %v", name, event, fields)
	}
}

// Sent records that a publication has reached the connection with this number, which counts its
// client's connections from 1.
func (c *Checker) Sent(topic string, number, connection int) {
	p := c.publicationOf(topic, number)
	if p.firstConnection == 0 {
		p.firstConnection = connection
	}
	p.lastConnection = connection
}

// Received records that the live copy of a publication with retain has reached a client's
// connection.
func (c *Checker) Received(name string, number int) {
	if p := c.byNumber[number]; p != nil {
		cl := c.byName[name].client
		cl.receivedValues = append(cl.receivedValues, delivery{publication: p, at: c.tick()})
	}
}

// SessionChanged records that a session of a client has begun or has taken over the ordinary
// subscriptions, or that a connection has ended.
func (c *Checker) SessionChanged(name string) {
	cl := c.byName[name].client
	cl.sessionChanges = append(cl.sessionChanges, c.tick())
}

// Interrupted records that a session of a client has ended without the client's GOODBYE.
func (c *Checker) Interrupted(name string) {
	c.SessionChanged(name)
	cl := c.byName[name].client
	cl.interruptions = append(cl.interruptions, c.now)
	cl.hasUnnoticedLoss = true
}

// SubscriptionBegan records a SUBSCRIBED for a subscription that no session of the client had at
// that time. followsRemoval is true if a subscription to one of its topics has ended so recently
// that the other nodes may still route to it.
func (c *Checker) SubscriptionBegan(name, topic string, options Fields, followsRemoval bool) {
	c.tick()
	for _, h := range c.byName[name].client.handlersByTopic[topic] {
		if matchPolicy(dict(h.fields["options"])) == matchPolicy(options) {
			h.subscriptionStarts = append(h.subscriptionStarts, c.now)
			h.followsRemoval = h.followsRemoval || followsRemoval
		}
	}
}

// RespondedEarly records a SUBSCRIBED with x_early.
func (c *Checker) RespondedEarly(name, topic string) {
	for _, h := range c.byName[name].client.handlersByTopic[topic] {
		h.isEarly = true
	}
}

// ResumeSent records a call of kleeblatt.session.resume.
func (c *Checker) ResumeSent(name string) {
	for _, cmd := range c.commands {
		if h := cmd.handler; h != nil && cmd.client == c.byName[name].client && h.isEarly && cmd.repliedAt == 0 {
			h.wasResumedEarly = true
		}
	}
}

// SubscriptionsMeasured records the bytes that a client has received for its first few
// subscriptions, and for as many of its last ones.
func (c *Checker) SubscriptionsMeasured(name string, first, last int) {
	// The margin covers a periodic position among them.
	if last > 2*first {
		c.violate("%s receives %d bytes for its last subscriptions, and %d for its first", name, last, first)
	}
}

func matchPolicy(options Fields) string { return cmp.Or(text(options["match"]), "exact") }

// RestartBegan records the start of a rolling restart.
func (c *Checker) RestartBegan() {
	if c.firstNodeFault == 0 {
		c.firstNodeFault = c.tick()
	}
}

// OutageBegan records that a node or a link is about to fail.
func (c *Checker) OutageBegan() {
	c.RestartBegan()
	c.outages = append(c.outages, period{c.tick(), never})
}

// CutBegan records that a fault is about to take effect, within an outage.
func (c *Checker) CutBegan() { c.cuts = append(c.cuts, period{c.tick(), never}) }

// CutEnded records that the fault has taken effect.
func (c *Checker) CutEnded() { c.cuts[len(c.cuts)-1].to = c.tick() }

// MajorityLost records that no side of the current partition has half of the nodes. All of them
// then decline a backend, which may therefore publish on both sides.
func (c *Checker) MajorityLost() { c.lacksMajority = true }

// OutageEnded records that all nodes reach each other again.
func (c *Checker) OutageEnded() { c.outages[len(c.outages)-1].to = c.tick() }

// FaultsEnded records that no further fault follows. Every open handler must then get a later
// event.
func (c *Checker) FaultsEnded() { c.faultsEndedAt = c.tick() }

// isUndisturbed reports whether a client has had nothing worse than planned moves in a period.
func (c *Checker) isUndisturbed(cl *client, p period) bool {
	return !p.containsAny(cl.interruptions) && !slices.ContainsFunc(c.outages, p.overlaps)
}

// Violations returns what has happened and must not, such as duplicates.
func (c *Checker) Violations() []string {
	found := slices.Clone(c.violations)
	for _, cmd := range c.commands {
		switch cmd.op {
		case "subscribe":
			found = append(found, c.duplicates(cmd.handler)...)
			found = append(found, c.reorderings(cmd.handler.deliveries)...)
		case "connect":
			found = append(found, c.reorderings(cmd.client.keptDeliveries)...)
		}
	}
	return found
}

// Unanswered returns a line for each command without a reply.
func (c *Checker) Unanswered() (found []string) {
	for _, cmd := range c.commands {
		if cmd.repliedAt == 0 {
			found = append(found, cmd.name+" has no reply")
		}
	}
	return found
}

// Outstanding returns what must still happen: missing replies and events, and outdated values. A
// run fails if this list does not become empty.
func (c *Checker) Outstanding() []string {
	found := c.Unanswered()
	for _, cmd := range c.commands {
		switch {
		case cmd.op == "subscribe":
			found = append(found, c.missingEvents(cmd.handler)...)
			found = append(found, cmd.handler.unfinishedRelays()...)
		case cmd.op == "join" && cmd.isOpen():
			found = append(found, c.outdatedMembers(cmd)...)
		case cmd.op == "sync" && cmd.isOpen() && !c.isSynced(cmd):
			found = append(found,
				fmt.Sprintf("%s shows %v, and the database has %v", cmd.name, cmd.lastShown, c.Database(cmd.topic())))
		case cmd.op == "send" && cmd.succeeded && c.invocations[integer(cmd.fields["value"])] == 0:
			found = append(found, cmd.name+" has not reached the callee")
		}
	}
	return found
}

func dict(v any) Fields {
	d, _ := v.(Fields)
	return d
}

func list(v any) []any {
	l, _ := v.([]any)
	return l
}

func text(v any) string {
	s, _ := v.(string)
	return s
}

// integer returns -1 if v is not a number.
func integer(v any) int {
	if n, ok := v.(float64); ok {
		return int(n)
	}
	return -1
}

// element returns an element of a list, or nil.
func element(v any, i int) any {
	if l := list(v); i < len(l) {
		return l[i]
	}
	return nil
}

// argument returns a number from the field "args", or -1.
func argument(fields Fields, i int) int { return integer(element(fields["args"], i)) }
