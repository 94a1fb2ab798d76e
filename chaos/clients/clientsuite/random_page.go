package clientsuite

import (
	"os"
	"slices"
	"time"
)

const (
	maxSubscriptionsPerPage = 6
	// shortTokenLifetime makes a session of a few seconds renew its token.
	shortTokenLifetime = 8 * time.Second
)

// A page is a user who opens and closes views at random.
type page struct {
	app       *application
	run       *randomRun
	line      *line
	outboxDir string
	pageState
}

// pageState is what a reload discards.
type pageState struct {
	client        *randomObject // nil while the page loads
	subscriptions []*randomObject
	rooms         []*randomObject
	roomChange    *randomObject // the latest join, update or leave
	sync          *randomObject
	outbox        *randomObject
	isOutboxEmpty bool
}

func openPage(a *application, user string) (*page, error) {
	l, err := a.run.addLine(user, pageTargets)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(a.run.batch.stage.dir, "outbox")
	if err != nil {
		return nil, err
	}
	p := &page{app: a, run: a.run, line: l, outboxDir: dir}
	l.act = p.act
	p.load()
	return p, nil
}

func (p *page) load() {
	lifetime := time.Hour
	if p.app.uses(featureShortTokens) {
		lifetime = shortTokenLifetime
	}
	client := p.line.connect(lifetime)
	client.onSuccess = func(Fields) {
		if !p.app.uses(featureOutbox) {
			p.client = client
			return
		}
		p.outbox = p.run.send(client,
			"outbox", Fields{"dir": p.outboxDir, "procedure": outboxProcedure, "user": p.line.user})
		p.outbox.onSuccess = func(Fields) { p.client = client }
	}
}

// close closes the outbox and the client, without waiting for their requests.
func (p *page) close(then func()) {
	client := p.client
	outbox := p.outbox
	if client == nil {
		return
	}
	p.pageState = pageState{}
	closeClient := func(Fields) {
		p.run.send(client, "close", nil).onSuccess = func(Fields) { then() }
	}
	if outbox == nil {
		closeClient(nil)
		return
	}
	p.run.send(outbox, "close", nil).onSuccess = closeClient
}

// act does one random thing.
func (p *page) act() {
	if p.client == nil {
		return
	}
	actions := []func(){p.subscribe, p.subscribe, p.subscribe, p.unsubscribe, p.unsubscribe}
	add := func(feature string, action func()) {
		if p.app.uses(feature) {
			actions = append(actions, action)
		}
	}
	add(featurePresence, p.changeRoom)
	add(featurePresence, p.changeRoom)
	add(featureSync, p.changeSync)
	add(featureStreams, p.readStream)
	add(featureOutbox, func() { p.run.send(p.outbox, "send", Fields{"value": p.app.nextNumber()}) })
	if p.run.oneIn(6) {
		add(featureReloads, func() { p.close(p.load) })
	}
	pick(p.run.random, actions...)()
}

func (p *page) subscribe() {
	a := p.app
	r := p.run
	if len(p.subscriptions) == maxSubscriptionsPerPage {
		p.unsubscribe()
	}
	topic := pick(r.random, a.rooms()...)
	options := Fields{}
	isKept := a.uses(featureKeep) && (!a.uses(featureOrdinary) || r.oneIn(2))
	if !isKept {
		options["keep"] = false
		if r.oneIn(4) {
			options["x_barrier"] = barrierMillis
		}
	}

	switch {
	case a.uses(featureRetained) && r.oneIn(4):
		topic = retainedTopic
		options["get_retained"] = !r.oneIn(4)
		if !isKept { // without a barrier, it can miss a value that another node accepts at that moment
			options["x_barrier"] = barrierMillis
		}
	case a.uses(featurePatterns) && r.oneIn(4):
		topic = a.roomPrefix
		options["match"] = pick(r.random, "prefix", "wildcard")
	case a.uses(featureLast) && r.oneIn(2):
		options["last"] = pick(r.random, 1.0, 5.0, 50.0)
	}
	p.subscriptions = append(p.subscriptions, r.send(p.client, "subscribe", Fields{"topic": topic, "options": options}))
}

func (p *page) unsubscribe() {
	if count := len(p.subscriptions); count > 0 {
		// Half of the time it is the latest one, which may still be waiting.
		i := pick(p.run.random, count-1, p.run.random.IntN(count))
		p.end(p.subscriptions[i], "unsubscribe")
		p.subscriptions = slices.Delete(p.subscriptions, i, i+1)
	}
}

// end ends a subscription or a room with this operation. It cancels one that is still waiting.
func (p *page) end(o *randomObject, op string) {
	finish := func(Fields) {
		ending := p.run.send(o, op, nil)
		if op == "leave" {
			p.roomChange = ending
		}
	}
	if o.succeeded {
		finish(nil)
	} else if !o.hasReplied {
		p.run.send(o, "cancel", nil)
		o.onSuccess = finish // the cancel can come too late
	}
}

// changeRoom joins, updates or leaves. It starts one change at a time, so that the user's latest
// state is defined.
func (p *page) changeRoom() {
	r := p.run
	p.rooms = slices.DeleteFunc(p.rooms, func(o *randomObject) bool { return o.hasReplied && !o.succeeded })
	state := Fields{"n": p.app.nextNumber()}
	leave := func(i int) {
		p.end(p.rooms[i], "leave")
		p.rooms = slices.Delete(p.rooms, i, i+1)
	}
	join := func(fields Fields) {
		p.roomChange = r.send(p.client, "join", fields)
		p.rooms = append(p.rooms, p.roomChange)
	}
	switch {
	case p.roomChange != nil && !p.roomChange.hasReplied:
		if i := slices.Index(p.rooms, p.roomChange); i >= 0 {
			leave(i)
		}
	case len(p.rooms) == 0:
		join(Fields{"topic": presenceTopic, "state": state})
	case len(p.rooms) == 1 && r.oneIn(5):
		join(Fields{"topic": presenceTopic})
	case r.oneIn(3):
		leave(r.random.IntN(len(p.rooms)))
	default:
		p.roomChange = r.send(pick(r.random, p.rooms...), "update", Fields{"state": state})
	}
}

func (p *page) changeSync() {
	r := p.run
	if p.sync != nil {
		if p.sync.succeeded && r.oneIn(3) {
			r.send(p.sync, "close", nil)
			p.sync = nil
		}
		return
	}
	sync := r.send(p.client, "sync", Fields{"topic": syncTopic, "apply": !r.oneIn(4)})
	sync.onCallback = func(load Fields) {
		state := r.checker.Database(syncTopic)
		r.within(8, func() { r.answer(sync, load, "return", Fields{"state": state, "version": len(state)}) })
	}
	p.sync = sync
}

func (p *page) readStream() {
	r := p.run
	stream := r.send(p.client,
		"stream", Fields{"procedure": streamProcedure, "args": []any{p.app.nextNumber(), float64(r.random.IntN(12))}})
	stream.onSuccess = func(result Fields) {
		if result["done"] != true {
			r.send(stream, "next", nil).onSuccess = stream.onSuccess
		}
	}
}

// pollBacklog queries the outbox until it is empty.
func (p *page) pollBacklog() {
	if p.outbox == nil {
		return
	}
	p.run.send(p.outbox, "backlog", nil).onSuccess = func(backlog Fields) {
		p.isOutboxEmpty = backlog["pending"] == 0.0
		if !p.isOutboxEmpty {
			p.run.within(20, p.pollBacklog)
		}
	}
}

func (p *page) closeViews() {
	for _, subscription := range p.subscriptions {
		p.end(subscription, "unsubscribe")
	}
	for _, room := range p.rooms {
		p.end(room, "leave")
	}
	if p.sync != nil {
		p.run.send(p.sync, "close", nil)
	}
}
