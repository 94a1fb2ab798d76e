package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// The world of followers.go continues with pages, which announce x_stored_value. In each round,
// they set, clear and expire one topic's value and move between the nodes, of which one may be cut
// off. Then:
//
//   - A page ends with the value that a new page gets, which can be its own or none.
//   - It loses its value only after a clear or an expiry, even on a node that is behind.
//   - After a move, it goes back to an older value only if the newer one has lost.
//   - A follower without x_stored_value gets no cleared event.

const (
	pageRounds        = 4
	stepsPerPageRound = 10
	// writeOrderMargin is how far apart two writes must be for their order to be certain.
	writeOrderMargin = int64(200 * time.Millisecond)
	// pageSettleTime covers the repair of a partition, the last expiry and the corrections.
	pageSettleTime = 30 * time.Second
)

// pageRound is one such round, which has its own topic.
type pageRound struct {
	world  *World
	topic  string
	pages  []*valuePage
	writes []pageWrite // the value n is writes[n-1]
	cutOff *site       // nil without a partition
}

// pageWrite is a retained publication or a clear.
type pageWrite struct {
	sentAt int64
	endsAt int64 // when it leaves the topic without a value, or 0 for never
}

// valuePage handles events as the client specification requires.
type valuePage struct {
	round  *pageRound
	client *jsonClient

	value                int // 0 for none
	version, publication float64
	isConfirmed          bool // the current session has sent that value, or has replaced it
}

func (r *pageRound) play() {
	w := r.world
	other := w.connectJSON(pickRandom(w.random, w.sites), "realm1")
	other.request(func([]any) {}, wamp.Subscribe, `{"get_retained":true,"x_corrections":true},%q`, r.topic)
	for _, x := range w.sites {
		r.pages = append(r.pages, r.openPage(x))
	}

	for range stepsPerPageRound {
		w.advanceRandomTime(0, time.Second)
		r.takeRandomStep()
	}
	if r.cutOff != nil {
		r.togglePartition()
	}
	w.advanceRandomTime(pageSettleTime, pageSettleTime)

	r.check()
	if slices.ContainsFunc(other.events, func(event []any) bool { return len(event) < 5 }) {
		w.reportViolation("a follower of %s without x_stored_value gets a cleared event", r.topic)
	}
	other.conn.close()
}

func (r *pageRound) openPage(at *site) *valuePage {
	p := &valuePage{round: r}
	p.connect(at)
	return p
}

func (r *pageRound) takeRandomStep() {
	w := r.world
	p := pickRandom(w.random, r.pages)
	value := len(r.writes) + 1

	n := w.random.IntN(10)
	w.logf("a page on %v takes step %d, with the value %d", p.client.conn.process, n, value)

	switch {
	case n < 2:
		r.writes = append(r.writes, pageWrite{sentAt: w.now})
		p.client.request(nil, wamp.Publish, `{"retain":true},%q,[%d]`, r.topic, value)
	case n < 3:
		retainFor := w.randomDuration(10*time.Millisecond, 3*time.Second)
		r.writes = append(r.writes, pageWrite{w.now, w.now + int64(retainFor)})
		p.client.request(nil, wamp.Publish, `{"x_retain_for":%d},%q,[%d]`, retainFor.Milliseconds(), r.topic, value)
	case n < 5:
		r.writes = append(r.writes, pageWrite{w.now, w.now})
		p.client.request(func([]any) {}, wamp.Call, `{},%q,[%q]`, wamp.ProcedureRetainedClear, r.topic)
	case n < 6:
		r.togglePartition()
	default:
		// The page is away during the next step.
		p.client.conn.close()
		p.client.onEvent = func([]any) {}
		r.pages = removeFromList(r.pages, p)
		if len(r.pages) > 0 {
			r.takeRandomStep()
			w.advanceRandomTime(0, time.Second)
		}

		r.pages = append(r.pages, p)
		p.connect(pickRandom(w.random, w.sites))
	}
}

func (r *pageRound) togglePartition() {
	w := r.world
	begins := r.cutOff == nil
	if begins {
		r.cutOff = pickRandom(w.random, w.sites)
	}
	w.logf("%s is cut off: %v", r.cutOff.name, begins)

	for _, x := range w.sites {
		if x != r.cutOff {
			w.network.setPairBlocked(r.cutOff, x, begins)
		}
	}
	if !begins {
		r.cutOff = nil
	}
}

func (r *pageRound) check() {
	w := r.world
	fresh := r.openPage(pickRandom(w.random, w.sites))
	w.advanceRandomTime(time.Second, time.Second)

	for _, p := range r.pages {
		if p.value != fresh.value {
			w.reportViolation("a page on %v ends with the value %d of %s, and a new one gets %d",
				p.client.conn.process, p.value, r.topic, fresh.value)
		}
		p.client.conn.close()
	}
	fresh.client.conn.close()
}

// mayBeGone reports whether a value has expired, or a clear or an expired value may have followed
// it. With wrong clocks, an earlier clear can win.
func (r *pageRound) mayBeGone(value int) bool {
	if !r.world.clocksWereCorrect() {
		return true
	}

	sentAt := r.writes[value-1].sentAt
	return slices.ContainsFunc(r.writes, func(x pageWrite) bool {
		return x.sentAt > sentAt-writeOrderMargin && x.endsAt != 0 && x.endsAt < r.world.now+writeOrderMargin
	})
}

// isWinning reports whether a publication is the newest event or tombstone that any node has.
func (r *pageRound) isWinning(publication uint64) bool {
	var newest *topics.RetainedEvent
	for _, x := range r.world.sites {
		e := x.process.simNode.Realms().Get("realm1").Retained().Of(r.topic).Latest()
		if e != nil && (newest == nil || e.Newer(newest)) {
			newest = e
		}
	}
	return newest != nil && !newest.Void && newest.ID == publication
}

func (p *valuePage) connect(at *site) {
	topic := p.round.topic
	c := p.round.world.connectJSON(at, "realm1")
	c.subscriberRole = `"features":{"x_stored_value":true}`
	c.onEvent = p.onEvent
	p.client = c
	p.round.world.logf("a page with the value %d of %s connects to %s", p.value, topic, at.name)
	p.isConfirmed = false

	reportMissing := func([]any) {
		if p.value != 0 && p.client == c && !p.isConfirmed {
			c.request(func([]any) {}, wamp.Subscribe, `{"x_missing":[%[1]q]},%[1]q`, topic)
		}
	}
	c.request(func([]any) {
		// The response to a second SUBSCRIBE follows the retained event.
		if p.value != 0 && p.client == c {
			c.request(reportMissing, wamp.Subscribe, `{},%q`, topic)
		}
	}, wamp.Subscribe, `{"get_retained":true,"x_corrections":true},%q`, topic)
}

func (p *valuePage) onEvent(event []any) {
	r := p.round
	r.world.logf("a page on %v with the value %d gets %v", p.client.conn.process, p.value, event)

	details := event[3].(map[string]any)
	version, _ := details[wamp.DetailVersion].(float64)
	publication, isRenamed := details[wamp.DetailOriginal].(float64)
	if !isRenamed {
		publication = event[2].(float64)
	}

	isOlderThanEarlierSession := p.value != 0 && !p.isConfirmed && publication != p.publication &&
		version > wamp.UnknownVersion && version < p.version
	isRetained := details["retained"] == true

	switch {
	case isOlderThanEarlierSession && isRetained && details[wamp.DetailCorrection] != true:
		// The node may be behind.
	case !isRetained && !isRenamed && version > wamp.UnknownVersion && version < p.version:
		// The page skips an older live value.
	case details[wamp.DetailCleared] != true:
		if isOlderThanEarlierSession && isRetained && r.isWinning(uint64(p.publication)) {
			r.world.reportViolation("%v takes a page back from the value %d of %s, which has won: %v",
				p.client.conn.process, p.value, r.topic, event)
		}
		p.isConfirmed = true
		p.value = firstArgumentAsInt(event[4])
		p.version = version
		p.publication = publication
	case p.value != 0 && (p.version <= version || p.publication == publication):
		// After a clock was ahead, both sides of a partition count up from the same version. See
		// "Clocks are wrong" in docs/build/retained-events.md.
		isTie := p.version == version && p.publication != publication && !r.world.clocksWereCorrect()
		if (r.isWinning(uint64(p.publication)) && !isTie) || !r.mayBeGone(p.value) {
			r.world.reportViolation("%v clears the value %d of %s, which is not gone: %v",
				p.client.conn.process, p.value, r.topic, event)
		}
		p.value = 0
		p.version = version
		r.world.counters.ValuesCleared++
	}
}
