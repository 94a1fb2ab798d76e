package clientsuite

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The features that a seed draws. Those with the name of an adapter's feature need all adapters to
// declare it.
const (
	featureCuts        = "cuts" // without it, all faults of the lines are planned moves and delays
	featureKeep        = "keep"
	featureOrdinary    = "ordinary"
	featurePatterns    = "patterns"
	featureLast        = "last"
	featureRetained    = "retained"
	featureOnce        = "once"
	featurePresence    = "presence"
	featureSync        = "sync"
	featureStreams     = "streams"
	featureOutbox      = "outbox"
	featureShortTokens = "short-tokens"
	featureAuthorizer  = "authorizer"
	featureReloads     = "reloads"
	featureTwin        = "twin"
	featureRelays      = "relays"
	featureFlush       = "flush" // an importer sends without waiting, and closes
)

// The URIs of the application. random.yaml has the rules for them.
const (
	retainedTopic   = "app.price"
	syncTopic       = "app.board"
	presenceTopic   = "app.lobby"
	streamProcedure = "app.count"
	outboxProcedure = "app.ingest"

	jobTopic    = "app.job"
	importTopic = "app.import"
	resultTopic = "app.result"

	feedTopic        = "app.feed"
	quietTopicPrefix = "app.quiet."
)

const (
	pageCount      = 3
	publisherCount = 2
	// maxUnacknowledged bounds the backlog of a publisher.
	maxUnacknowledged = 8
	// barrierMillis is an x_barrier that outlasts every scene's fault.
	barrierMillis = 20000.0
)

// An application is the users of a random run: pages, publishers and a callee.
type application struct {
	run        *randomRun
	features   []string
	roomPrefix string
	pages      []*page
	publishers []*publisher
	services   []*randomObject // the clients other than pages and the importer's
	// subscriptions are those of the services.
	subscriptions []*randomObject
	importer      *importer // may be nil
	feed          *feed     // may be nil

	lastNumber  float64
	syncVersion float64
}

type publisher struct {
	client         *randomObject
	usesOnce       bool
	topics         []string
	unacknowledged []*randomObject
}

func newApplication(r *randomRun) *application {
	a := &application{run: r, roomPrefix: "room.open."}
	for _, feature := range []string{featureCuts, featureKeep, featureOrdinary, featureOnce} {
		if !r.oneIn(4) {
			a.features = append(a.features, feature)
		}
	}
	for _, feature := range []string{
		featurePatterns, featureLast, featureRetained, featurePresence, featureShortTokens, featureAuthorizer,
		featureReloads,
	} {
		if r.oneIn(2) {
			a.features = append(a.features, feature)
		}
	}
	for _, feature := range []string{featureSync, featureStreams, featureOutbox, featureFlush} {
		lacksFeature := func(p *adapterProcess) bool { return !slices.Contains(p.features, feature) }
		if r.oneIn(3) && !slices.ContainsFunc(r.batch.processes, lacksFeature) {
			a.features = append(a.features, feature)
		}
	}
	for _, feature := range []string{featureTwin, featureRelays} {
		if r.oneIn(4) {
			a.features = append(a.features, feature)
		}
	}
	if r.batch.hasFeed(r.seed) {
		a.feed = newFeed(a)
	}
	if a.uses(featureAuthorizer) {
		a.roomPrefix = "room.guarded."
	}
	return a
}

func (a *application) String() string {
	description := strings.Join(a.features, " ")
	if a.feed != nil {
		description += "; " + a.feed.String()
	}
	return description
}

func (a *application) uses(feature string) bool { return slices.Contains(a.features, feature) }

func (a *application) rooms() []string {
	return []string{a.roomPrefix + "a", a.roomPrefix + "b", a.roomPrefix + "c"}
}

func (a *application) nextNumber() float64 {
	a.lastNumber++
	return a.lastNumber
}

// start connects all users.
func (a *application) start() error {
	for i := range pageCount {
		p, err := openPage(a, fmt.Sprintf("page%d", i+1))
		if err != nil {
			return err
		}
		a.pages = append(a.pages, p)
	}
	for i := range publisherCount {
		if err := a.startService(fmt.Sprintf("publisher%d", i+1), publisherTargets, a.addPublisher); err != nil {
			return err
		}
	}

	errs := []error{a.startService("callee", calleeTargets, a.serve)}
	if a.uses(featureAuthorizer) {
		errs = append(errs, a.startService("authorizer", nil, a.registerAuthorizer))
	}
	if a.uses(featureTwin) {
		errs = append(errs, a.startService("twin", nil, a.subscribeTwins))
	}
	if a.uses(featureRelays) {
		errs = append(errs, a.startService("worker", slices.Concat(publisherTargets, resumeTargets), a.relayEvents))
	}
	if a.uses(featureFlush) {
		errs = append(errs, a.startImporter())
	}
	if a.feed != nil {
		errs = append(errs, a.feed.connect())
	}
	return errors.Join(errs...)
}

func (a *application) startService(user string, targets []trapTarget, onConnected func(client *randomObject)) error {
	l, err := a.run.addLine(user, targets)
	if err != nil {
		return err
	}
	client := l.connect(0)
	client.onSuccess = func(Fields) {
		a.services = append(a.services, client)
		onConnected(client)
	}
	return nil
}

func (a *application) addPublisher(client *randomObject) {
	isFirst := len(a.publishers) == 0
	p := &publisher{client: client, topics: a.rooms(), usesOnce: a.uses(featureOnce) && (isFirst || a.run.seed%2 == 0)}
	// These topics have one publisher, so that their latest value is defined.
	if isFirst && a.uses(featureRetained) {
		p.topics = append(p.topics, retainedTopic)
	}
	if isFirst && a.uses(featureSync) {
		p.topics = append(p.topics, syncTopic)
	}
	if isFirst && a.uses(featureRelays) {
		p.topics = append(p.topics, jobTopic)
	}
	client.line.act = func() { a.publishAny(p) }
	a.publishers = append(a.publishers, p)
}

// register registers a procedure that returns true after a moment.
func (a *application) register(client *randomObject, procedure string) {
	r := a.run
	registration := r.send(client,
		"register", Fields{"procedure": procedure, "options": Fields{"x_barrier": barrierMillis}})
	registration.onCallback = func(call Fields) {
		r.within(2, func() { r.answer(client, call, "return", true) })
	}
}

func (a *application) registerAuthorizer(client *randomObject) { a.register(client, "auth.decide") }

// subscribeTwins subscribes without keep to the topics of the pages.
func (a *application) subscribeTwins(client *randomObject) {
	a.subscribeTwin(client, a.roomPrefix, "prefix")
	a.subscribeTwin(client, retainedTopic, "exact")
}

func (a *application) subscribeTwin(client *randomObject, topic, match string) {
	options := Fields{"keep": false, "match": match}
	a.subscribe(client, Fields{"topic": topic, "twin": true, "options": options})
}

// subscribe adds a subscription of a service, which lasts until the views are closed.
func (a *application) subscribe(client *randomObject, fields Fields) {
	a.subscriptions = append(a.subscriptions, a.run.send(client, "subscribe", fields))
}

// relayEvents subscribes with handlers that publish or call.
func (a *application) relayEvents(client *randomObject) {
	publish := Fields{"topic": resultTopic, "options": Fields{"acknowledge": !a.run.oneIn(3)}}
	call := Fields{"procedure": outboxProcedure, "options": Fields{"idempotent": a.run.oneIn(2)}}
	a.subscribe(client, Fields{"topic": jobTopic, "relay": pick(a.run.random, publish, call)})
	a.subscribe(client, Fields{"topic": importTopic, "relay": publish})
}

// serve registers the callee's procedures. It also receives the events of the importer and the
// relays.
func (a *application) serve(client *randomObject) {
	if a.uses(featureFlush) {
		a.subscribe(client, Fields{"topic": importTopic})
	}
	if a.uses(featureRelays) {
		a.subscribe(client, Fields{"topic": resultTopic})
	}

	a.register(client, outboxProcedure)
	if a.uses(featureStreams) {
		registration := a.run.send(client,
			"register", Fields{"procedure": streamProcedure, "options": Fields{"resumable": true}})
		registration.onCallback = func(call Fields) { a.produce(client, call, 0) }
	}
}

// produce sends the items of a stream from this one on, and then its result.
func (a *application) produce(client *randomObject, call Fields, item int) {
	r := a.run
	args, _ := call["args"].([]any)
	if item >= numberAt(args, 1) {
		r.answer(client, call, "return", item)
		return
	}
	r.answer(client, call, "yield", item)
	r.within(8, func() { a.produce(client, call, item+1) })
}

// act plays one step.
func (a *application) act() {
	for _, p := range a.publishers {
		if a.run.oneIn(2) {
			a.publishAny(p)
		}
	}
	for _, p := range a.pages {
		if a.run.oneIn(12) {
			p.act()
		}
	}
	if a.importer != nil {
		a.importer.act()
	}
	if a.feed != nil {
		a.feed.act()
	}
}

func (a *application) publishAny(p *publisher) {
	p.unacknowledged = slices.DeleteFunc(p.unacknowledged, func(o *randomObject) bool { return o.hasReplied })
	if len(p.unacknowledged) < maxUnacknowledged {
		a.publish(p, pick(a.run.random, p.topics...))
	}
}

func (a *application) publish(p *publisher, topic string) {
	options := Fields{"retain": topic == retainedTopic}
	if !p.usesOnce {
		options["once"] = false
	}
	command := Fields{"topic": topic, "args": []any{a.nextNumber()}, "options": options}
	if topic == syncTopic {
		a.syncVersion++
		command["kwargs"] = Fields{"version": a.syncVersion}
	}
	p.unacknowledged = append(p.unacknowledged, a.run.send(p.client, "publish", command))
}

// publishWithoutWaiting returns a publication whose reply only reports it as sent.
func (a *application) publishWithoutWaiting(client *randomObject, topic string, bytes int) *randomObject {
	return a.run.send(client, "publish", Fields{
		"topic":   topic,
		"args":    []any{a.nextNumber(), Fields{binaryValueKey: float64(bytes)}},
		"options": Fields{"acknowledge": false},
	})
}

// publishRound publishes to all topics except the retained one, where a new event would hide an
// outdated value.
func (a *application) publishRound() {
	for _, p := range a.publishers {
		for _, topic := range p.topics {
			if topic != retainedTopic {
				a.publish(p, topic)
			}
		}
	}
}

func (a *application) awaitEmptyOutboxes() {
	for _, p := range a.pages {
		p.pollBacklog()
	}
}

func (a *application) pendingOutboxes() (problems []string) {
	for _, p := range a.pages {
		if p.outbox != nil && !p.isOutboxEmpty {
			problems = append(problems, p.outbox.name+" still has records")
		}
	}
	return problems
}

func (a *application) closeViews() {
	for _, p := range a.pages {
		p.closeViews()
	}
	for _, subscription := range a.subscriptions {
		a.run.send(subscription, "unsubscribe", nil)
	}
}

func (a *application) closeClients() {
	for _, p := range a.pages {
		p.close(func() {})
	}
	for _, client := range a.services {
		a.run.send(client, "close", nil)
	}
	if a.importer != nil && a.importer.idleClient != nil {
		a.run.send(a.importer.idleClient, "close", nil)
	}
}
