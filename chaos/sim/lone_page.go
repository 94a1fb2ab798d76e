package sim

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/internal/wamp"
)

// lonePage keeps one topic or pattern across the restarts of a node without peers.
type lonePage struct {
	site     *loneSite
	pattern  pattern
	firstRun int

	position   string
	seenEvents []string // since the position, as JSON

	received  []int         // the indexes of its events, in their order of arrival
	resumedAt map[int]int64 // by run
	hasNotice map[int]bool  // the runs in which it got a notice with complete: false
}

func (s *loneSite) addPage() {
	topic := len(s.pages) % loneTopics
	p := &lonePage{site: s, firstRun: len(s.runs) - 1, resumedAt: map[int]int64{}, hasNotice: map[int]bool{}}
	p.pattern = pickRandom(s.world.random, []pattern{
		{wamp.Exact, fmt.Sprintf("lone.%d.news", topic)},
		{wamp.Prefix, fmt.Sprintf("lone.%d.", topic)},
		{wamp.Wildcard, fmt.Sprintf(".%d.news", topic)},
	})

	s.pages = append(s.pages, p)
	p.connect()
}

func (p *lonePage) String() string { return fmt.Sprintf("the page of %v", p.pattern) }

func (p *lonePage) isListedIn(run int) bool { return slices.Contains(p.site.runs[run].list.pages, p) }

func (p *lonePage) connect() {
	w := p.site.world
	run := len(p.site.runs) - 1
	c := w.connectJSON(p.site.site, "realm1")
	c.onEvent = func(event []any) { p.onEvent(run, event) }

	position := "null"
	if p.position != "" {
		position = fmt.Sprintf("%q", p.position)
	}
	onResumed := func(reply []any) {
		if !callSucceeded(reply) {
			w.reportViolation("%v cannot resume: %v", p, reply)
		}
		p.resumedAt[run] = w.now
	}

	c.request(func([]any) {}, wamp.Subscribe, `{"x_keep":true},%q`, wamp.TopicPosition)
	c.request(func(subscribed []any) {
		c.request(onResumed, wamp.Call, `{},%q,[%s,[%s],[%.0f]]`,
			wamp.ProcedureResume, position, strings.Join(p.seenEvents, ","), subscribed[2])
	}, wamp.Subscribe, `{"x_keep":true,"match":"%v"},%q`, p.pattern.match, p.pattern.uri)
}

func (p *lonePage) onEvent(run int, event []any) {
	args := event[4].([]any)
	if position, isPosition := args[0].(string); isPosition {
		p.site.world.logf("%v gets a position with the gaps %v", p, args[1])
		p.position = position
		p.seenEvents = nil
		for _, gap := range args[1].([]any) {
			p.hasNotice[run] = p.hasNotice[run] || gap.(map[string]any)["complete"] == false
		}
		return
	}

	index := firstArgumentAsInt(args)
	if n := len(p.received); n > 0 && index <= p.received[n-1] {
		p.site.world.reportViolation("%v gets event %d after event %d", p, index, p.received[n-1])
	}
	p.received = append(p.received, index)
	p.seenEvents = append(p.seenEvents, fmt.Sprintf("[%.0f,%.0f]", event[1], event[2]))
}

// checkEvents checks that the page has had a notice after each restart, whatever the list was, and
// all the events that it is owed.
func (p *lonePage) checkEvents() {
	s := p.site
	if p.resumedAt[len(s.runs)-1] == 0 {
		s.world.reportViolation("%v has not resumed in the last run", p)
	}
	for run := p.firstRun + 1; run < len(s.runs); run++ {
		if p.resumedAt[run] != 0 && !p.hasNotice[run] {
			s.world.reportViolation("%v gets no notice of restart %d", p, run)
		}
	}

	for i, e := range s.events {
		if !p.isOwed(e) {
			continue
		}

		countIf(&s.counters.LoneEventsBuffered, e.ackedAt < p.resumedAt[e.run])
		if _, found := slices.BinarySearch(p.received, i); !found {
			s.world.reportViolation("%v never gets event %d, %+v", p, i, *e)
		}
	}
}

func (p *lonePage) isOwed(e *loneEvent) bool {
	resumedAt := p.resumedAt[e.run]
	if e.ackedAt == 0 || resumedAt == 0 || !p.pattern.matches(e.topic) {
		return false
	}

	crashedAt := p.site.runs[e.run].crashedAt
	wasInFlightAtCrash := crashedAt != 0 && e.ackedAt > crashedAt-exitTimeTolerance
	return !wasInFlightAtCrash && (e.sentAt > resumedAt || p.isListedIn(e.run))
}
