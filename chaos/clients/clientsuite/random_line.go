package clientsuite

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

const maxTrapsPerFault = 3

// A line connects one user of a random run to the nodes. It follows the connections in the
// transcript, and injects the faults.
type line struct {
	run     *randomRun
	user    string
	process *adapterProcess
	proxy   *proxy
	wire    *randomObject // the source of the proxy's entries
	// targets are the messages for which traps wait. A line without any has no faults.
	targets []trapTarget
	// act lets the application do something while a trap delays a message.
	act func()
	// onReceive gets each message to the client. It may be nil.
	onReceive func(m message)
	// isAimed is set if only the application starts the faults.
	isAimed bool

	clientName  string                  // of the latest connect command
	connections map[int]*lineConnection // the open ones, by number
	// unacknowledged holds the PUBLISH messages without a response.
	unacknowledged map[requestKey]message
	trapsLeft      int
	isRecovering   bool // the client has not reported a session since the latest fault
}

// A lineConnection is what the proxy has seen of one connection.
type lineConnection struct {
	clientName    string
	requests      map[any]message // by request id
	subscriptions map[any]string  // the topics, by subscription id
	hadGoodbye    bool
	isDraining    bool
	// isSearching is set until the WELCOME of a connection that looks for a better-connected node.
	isSearching bool
	isFormer    bool // the client has moved on, and only serves and makes calls here
}

// A trapTarget describes a message that a client sends. A trap waits for that message, or for the
// response to it.
type trapTarget struct {
	typeName  string
	uriPrefix string
}

func (t trapTarget) matches(m message) bool {
	uri, _ := m.at(3).(string)
	return m.typeName() == t.typeName && strings.HasPrefix(uri, t.uriPrefix)
}

var (
	pageTargets = []trapTarget{
		{"HELLO", ""}, {"SUBSCRIBE", wamp.TopicPosition}, {"SUBSCRIBE", "room."}, {"SUBSCRIBE", "room."},
		{"SUBSCRIBE", "app."},
		{"UNSUBSCRIBE", ""}, {"CALL", wamp.ProcedureResume}, {"CALL", wamp.ProcedureResume},
		{"CALL", wamp.ProcedureFlush},
		{"CALL", wamp.ProcedureLast}, {"CALL", ""},
	}
	resumeTargets    = []trapTarget{{"SUBSCRIBE", wamp.TopicPosition}, {"CALL", wamp.ProcedureResume}}
	publisherTargets = []trapTarget{{"HELLO", ""}, {"PUBLISH", ""}, {"PUBLISH", ""}, {"CALL", wamp.ProcedureFlush}}
	calleeTargets    = []trapTarget{{"HELLO", ""}, {"REGISTER", ""}, {"YIELD", ""}}
)

// addLine creates a line whose clients use a random adapter.
func (r *randomRun) addLine(user string, targets []trapTarget) (*line, error) {
	return r.addLineIn(r.batch.processes, user, targets)
}

// addLineIn is like addLine, with one of these adapter processes.
func (r *randomRun) addLineIn(processes []*adapterProcess, user string, targets []trapTarget) (*line, error) {
	adapter := r.random.IntN(len(processes))
	l := &line{
		run:         r,
		user:        user,
		process:     processes[adapter],
		targets:     targets,
		act:         func() {},
		connections: map[int]*lineConnection{},

		unacknowledged: map[requestKey]message{},
	}
	l.wire = r.newObject(l, user+"."+r.batch.Adapters[adapter].Name)
	var err error
	l.proxy, err = startProxy(r.batch.stage.cluster.URLs, l.record)
	if err != nil {
		return nil, err
	}
	r.lines = append(r.lines, l)
	return l, nil
}

// record adds an entry to the transcript. Any goroutine may call it.
func (l *line) record(kind string, conn int, values ...any) {
	l.run.transcript.add(transcriptEntry{source: &l.wire.scenarioObject, kind: kind, connNumber: conn, values: values})
}

// connect creates a client. It logs in with tokens of this lifetime, or as the user "service" if
// that is 0.
func (l *line) connect(tokenLifetime time.Duration) *randomObject {
	return l.connectTo(l.run.random.IntN(stageNodes), tokenLifetime)
}

// connectTo is like connect, for a client that tries this node first.
func (l *line) connectTo(node int, tokenLifetime time.Duration) *randomObject {
	r := l.run
	auth := Fields{"token": true}
	if tokenLifetime == 0 {
		auth = Fields{"authid": "service", "ticket": "ticket1"}
	}
	client := r.send(l.wire, "connect", Fields{
		"urls":  systems.Rotate(stringsOf(l.proxy.urls()), node),
		"realm": fmt.Sprintf("suite.r%d", r.seed),
		"user":  l.user, "auth": auth, "wait": true, "serializer": pick(r.random, "json", "msgpack"),
		"timers": Fields{"max_backoff": 200, "suspect_refresh": 2000},
	})
	client.onCallback = func(event Fields) {
		// On a busy machine, a short token must still outlast the round trips of a login and a
		// resume.
		r.answer(client, event, "return", newToken(l.user, tokenLifetime+8*r.batch.lag.longest()))
	}
	return client
}

// observe handles an entry of the proxy.
func (l *line) observe(e transcriptEntry) {
	m := message(e.values)
	c := l.connections[e.connNumber]
	// c is nil for a message that the proxy records after its connection has ended.
	if c != nil && m.typeName() == "SUBSCRIBED" && m.at(3) != nil {
		l.run.checker.RespondedEarly(c.clientName, fmt.Sprint(c.requests[m.at(1)].at(3)))
	}
	if c != nil && m.typeName() == "CALL" && m.at(3) == "kleeblatt.session.resume" {
		l.run.checker.ResumeSent(c.clientName)
	}
	if e.kind == directionReceives && l.onReceive != nil {
		l.onReceive(m)
	}
	l.observeAcknowledgement(e)

	switch {
	case e.kind == "holds":
		l.springTrap(e.connNumber)
	case e.kind == "is cut":
		l.noteCut(e.connNumber)
	case e.kind == "cuts":
		l.noteCut(e.connNumber)
		l.isRecovering = true
		l.setTrap()
	case e.kind == directionSends && m.typeName() == "HELLO":
		reachAbove, _ := dictOf(m.at(2))[wamp.DetailReachAbove].(float64)
		l.connections[e.connNumber] = &lineConnection{
			isSearching:   reachAbove > 0,
			clientName:    l.clientName,
			requests:      map[any]message{},
			subscriptions: map[any]string{},
		}
	case c == nil:
	case c.isSearching:
		l.observeSearch(c, e)
	case e.kind == directionReceives && m.typeName() == "WELCOME": // a stopped node responds long after the HELLO
		l.run.checker.SessionChanged(c.clientName)
		c.observe(e.kind, m)
	case e.kind == "disconnects":
		delete(l.connections, e.connNumber)
		l.recordRemovals(c, e)
		if c.hadGoodbye {
			l.run.checker.SessionChanged(c.clientName)
		} else {
			l.run.checker.Interrupted(c.clientName)
		}
	case m.typeName() == "GOODBYE" && !c.hadGoodbye:
		c.hadGoodbye = true
		l.recordRemovals(c, e)
		// The node's GOODBYE ends the session. The connection can stay open until after the next
		// session's first events.
		if e.kind == directionReceives {
			l.run.checker.Interrupted(c.clientName)
		}
	case m.typeName() == "PUBLISH":
		topic, number := publicationOf(m)
		l.run.checker.Sent(topic, number, e.connNumber)
	case m.typeName() == "SUBSCRIBED" && !l.hasSubscription(m.at(2)):
		request := c.requests[m.at(1)]
		options, _ := request.at(2).(Fields)
		topic := fmt.Sprint(request.at(3))
		l.run.checker.SubscriptionBegan(c.clientName, topic, options, l.run.removals.hasRecent(topic, e.sinceStart))
		c.observe(e.kind, m)
	case m.typeName() == "RESULT" && isHandover(c.requests[m.at(1)]):
		l.run.checker.SessionChanged(c.clientName)
	case m.typeName() == "EVENT" && isLiveValue(m):
		args, _ := m.at(4).([]any)
		l.run.checker.Received(c.clientName, numberAt(args, 0))
		c.observe(e.kind, m)
	case m.typeName() == "UNSUBSCRIBE":
		if topic, ok := c.subscriptions[m.at(2)]; ok {
			l.run.removals.add(topic, e.sinceStart)
		}
		c.observe(e.kind, m)
	default:
		c.observe(e.kind, m)
	}
}

// observeSearch handles an entry of a connection that looks for a better-connected node. If it
// finds one, the client continues there as after a loss. A refusal changes nothing.
func (l *line) observeSearch(c *lineConnection, e transcriptEntry) {
	switch {
	case e.kind == "disconnects":
		delete(l.connections, e.connNumber)
	case e.kind == directionReceives && message(e.values).typeName() == "WELCOME":
		for _, other := range l.connections {
			other.isFormer = !other.isSearching
		}
		c.isSearching = false
		l.run.checker.Interrupted(c.clientName)
	}
}

// requestKey identifies a request on a line.
type requestKey struct {
	connNumber int
	id         float64
}

// observeAcknowledgement pairs each PUBLISHED with its PUBLISH. A client can still read it after
// closing its side of the connection.
func (l *line) observeAcknowledgement(e transcriptEntry) {
	m := message(e.values)
	id, _ := m.at(1).(float64)
	key := requestKey{e.connNumber, id}
	switch {
	case m.typeName() == "PUBLISH":
		l.unacknowledged[key] = m
	case m.typeName() == "PUBLISHED" && e.kind == directionReceives:
		l.run.checker.Acknowledged(publicationOf(l.unacknowledged[key]))
		delete(l.unacknowledged, key)
	}
}

func publicationOf(publish message) (topic string, number int) {
	args, _ := publish.at(4).([]any)
	return fmt.Sprint(publish.at(3)), numberAt(args, 0)
}

// recordRemovals notes the end of a connection's subscriptions.
func (l *line) recordRemovals(c *lineConnection, e transcriptEntry) {
	for _, topic := range c.subscriptions {
		l.run.removals.add(topic, e.sinceStart)
	}
}

// noteCut tells the checker that one connection is being cut, or all if conn is 0. The client can
// react to that before the proxy records the disconnect.
func (l *line) noteCut(conn int) {
	for number, c := range l.connections {
		if (conn == 0 || conn == number) && !c.hadGoodbye {
			l.run.checker.Interrupted(c.clientName)
		}
	}
}

// isHandover reports whether a request is the call in a planned move after whose result the client
// passes on the new session's events.
func isHandover(request message) bool {
	kwargs, _ := request.at(5).(Fields)
	return request.at(3) == wamp.ProcedureFlush && kwargs["incoming"] == true
}

// isLiveValue reports whether an EVENT is the live copy of a publication with retain.
func isLiveValue(event message) bool {
	details, _ := event.at(3).(Fields)
	return details["_ver"] != nil && details["retained"] != true
}

// removalTimes holds when a subscription to each topic or pattern has last ended.
type removalTimes map[string]time.Duration

// add leaves out the quiet topics, of which there are thousands, and whose handlers are all kept.
func (r removalTimes) add(topic string, now time.Duration) {
	if !strings.HasPrefix(topic, quietTopicPrefix) {
		r[topic] = now
	}
}

// hasRecent reports whether the other nodes may not yet know that a subscription which overlaps the
// topic has ended. The URI of each pattern in a run is a prefix of its topics.
func (r removalTimes) hasRecent(topic string, now time.Duration) bool {
	const maxHopDelay = 250 * time.Millisecond
	for ended, at := range r {
		if now-at < maxHopDelay && (strings.HasPrefix(topic, ended) || strings.HasPrefix(ended, topic)) {
			return true
		}
	}
	return false
}

// hasSubscription reports whether an open session has the subscription with this id.
func (l *line) hasSubscription(id any) bool {
	for _, c := range l.connections {
		if _, ok := c.subscriptions[id]; ok && !c.hadGoodbye && !c.isFormer {
			return true
		}
	}
	return false
}

func (c *lineConnection) observe(direction string, m message) {
	switch m.typeName() {
	case "SUBSCRIBE", "UNSUBSCRIBE", "CALL":
		c.requests[m.at(1)] = m
	case "SUBSCRIBED":
		c.subscriptions[m.at(2)] = fmt.Sprint(c.requests[m.at(1)].at(3))
	case "UNSUBSCRIBED":
		delete(c.subscriptions, c.requests[m.at(1)].at(2))
	case "EVENT":
		c.isDraining = c.isDraining || c.subscriptions[m.at(1)] == wamp.TopicDrain
	}
}

func (l *line) maybeStartFault() {
	stepsPerFault := 60
	if l.isRecovering { // many faults in a row would keep the client away for longer than resume_grace
		stepsPerFault = 400
	}
	if !l.isAimed && l.run.oneIn(stepsPerFault) {
		l.startFault()
	}
}

// startFault cuts the connections or announces a drain, and sets the first of the traps that follow.
func (l *line) startFault() {
	r := l.run
	if len(l.targets) == 0 || len(l.connections) == 0 {
		return
	}

	r.faultCount++
	l.isRecovering = true
	l.trapsLeft = r.random.IntN(maxTrapsPerFault + 1)
	l.setTrap()
	if !r.app.uses(featureCuts) || r.oneIn(2) {
		l.announceDrain()
		return
	}
	if r.oneIn(2) {
		l.proxy.setDown(0, true)
		r.within(10, func() { l.act() })
		r.within(60, func() { l.proxy.setDown(0, false) })
	}
	l.cut(0)
}

// cut closes one connection, or all if conn is 0.
func (l *line) cut(conn int) {
	l.record("is cut", conn)
	for _, t := range l.proxy.selectTunnels(conn) {
		t.closeBothSides()
	}
}

// isDraining reports whether the node of an open connection has announced its shutdown.
func (l *line) isDraining() bool {
	for _, c := range l.connections {
		if c.isDraining {
			return true
		}
	}
	return false
}

func (l *line) announceDrain() {
	latest := slices.Max(slices.Collect(maps.Keys(l.connections)))
	for id, topic := range l.connections[latest].subscriptions {
		if topic == wamp.TopicDrain {
			injectInto(l.proxy, latest, drainEvent(id))
		}
	}
}

// setTrap replaces the line's trap with the next one of the current fault, if it has another.
func (l *line) setTrap() {
	r := l.run
	l.proxy.clearRules()
	if l.trapsLeft == 0 {
		return
	}
	l.trapsLeft--
	target := pick(r.random, l.targets...)
	rule := faultRule{fault: "hold", direction: directionSends, matches: target.matches, appliesToResponse: r.oneIn(2)}
	if r.app.uses(featureCuts) && r.oneIn(4) {
		rule.fault = "cut_after"
	}
	l.proxy.addRule(rule)
}

// springTrap lets the application act while a message is held. It then releases the message, or
// cuts the connection before it.
func (l *line) springTrap(conn int) {
	r := l.run
	r.faultCount++
	for range r.random.IntN(4) {
		l.act()
	}
	r.within(16, func() {
		l.setTrap()
		if len(l.targets) > 0 && r.app.uses(featureCuts) && r.oneIn(3) {
			l.isRecovering = true
			l.cut(conn)
			return
		}
		l.proxy.selectTunnels(conn)[0].releaseHeldMessages()
	})
}

func (l *line) endFaults() {
	l.targets = nil
	l.act = func() {}
	l.trapsLeft = 0
	l.proxy.clearRules()
}

// unfinishedMove returns a problem unless the client has exactly one connection, whose node is not
// draining.
func (l *line) unfinishedMove() []string {
	for _, c := range l.connections {
		if len(l.connections) == 1 && !c.isDraining {
			return nil
		}
	}
	return []string{
		fmt.Sprintf("%s has not settled on one node: it has the connections %v",
			l.wire.name, slices.Sorted(maps.Keys(l.connections))),
	}
}

func (l *line) remainingSubscriptions() (problems []string) {
	for number, c := range l.connections {
		for _, topic := range c.subscriptions {
			if !strings.HasPrefix(topic, "kleeblatt.") {
				problems = append(problems, fmt.Sprintf("%s#%d is still subscribed to %s", l.wire.name, number, topic))
			}
		}
	}
	return problems
}

func (l *line) remainingConnections() (problems []string) {
	for number := range l.connections {
		problems = append(problems, fmt.Sprintf("%s#%d is still open", l.wire.name, number))
	}
	return problems
}
