package sim

import (
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/session/tail"
)

const (
	ruleTailOnce      = "tail shows nothing twice"
	ruleTailComplete  = "tail omits nothing without a notice"
	ruleTailReceivers = "tail counts the receivers"

	// tailPatience is the number of polls within which a viewer must get a line or a notice.
	tailPatience = 20
)

// tailViewer is an operator who runs kleeblatt tail on one process, until that exits.
type tailViewer struct {
	world     *World
	process   *process
	poller    *node.TailPoller
	merger    *tail.Merger
	pollTimes []int64
	lines     map[tailSubject][]tail.Line
	notices   map[string][]tail.Line // by node
}

// tailSubject identifies a login or a publication.
type tailSubject struct {
	kind                 string
	session, publication uint64
}

// tailHooks keeps one viewer running, and finally compares the lines of each with the ledger.
func tailHooks(w *World) featureHooks {
	var viewers []*tailViewer
	var l *ledger
	random := w.randomFor("tail viewer")

	var tick func()
	tick = func() {
		if n := len(viewers); n > 0 && !viewers[n-1].process.hasExited {
			viewers[n-1].poll()
		} else if p := pickRandom(random, w.sites).process; p != nil && p.isServing && !p.hasExited {
			// many nodes make the allowance small
			q := tail.Request{Viewer: random.Uint64(), Nodes: pickRandom(random, []uint64{0, 0, 2000})}
			q.Payloads = random.IntN(2) == 0
			viewers = append(viewers, newTailViewer(w, p, q))
		}

		delay := tail.PollInterval
		if random.IntN(100) == 0 { // the reader stalls
			delay *= time.Duration(1 + random.IntN(32))
		}
		w.scheduleAfter(delay, tick)
	}

	return featureHooks{
		start: func(t *workload) {
			l = t.ledger
			tick()
		},
		runFinalChecks: func() {
			for _, v := range viewers {
				v.check(l)
			}
		},
	}
}

func newTailViewer(w *World, p *process, q tail.Request) *tailViewer {
	v := &tailViewer{
		world:   w,
		process: p,
		merger:  tail.NewMerger(),
		lines:   map[tailSubject][]tail.Line{},
		notices: map[string][]tail.Line{},
	}
	v.poller = node.NewTailPoller(p.simNode.Core, q, func(r tail.Response) { v.merger.OnResponse(w.now, r) })
	return v
}

func (v *tailViewer) poll() {
	if v.process.isPaused {
		return
	}

	now := v.world.now
	v.pollTimes = append(v.pollTimes, now)
	v.merger.OnPoll(now)
	v.poller.Poll()

	for _, line := range v.merger.TakeLines(now) {
		switch line.Kind {
		case tail.NoticeWatching, tail.NoticeMissing, tail.NoticeSkipped:
			v.world.logf("tail: %s %s", line.Node, line.Text)
			v.notices[line.Node] = append(v.notices[line.Node], line)
		case "login", "publish":
			line.At = now // the count covers nothing after this time
			subject := tailSubject{line.Kind, line.Session, line.Publication}
			v.lines[subject] = append(v.lines[subject], line)
		}
	}
}

func (v *tailViewer) check(l *ledger) {
	subscriptions := slices.Concat(slices.Collect(maps.Values(l.keptSubscriptions))...)
	// sessions list those
	subscriptions = slices.DeleteFunc(subscriptions, func(s *subscription) bool { return s.eventHandler == nil })
	for _, s := range l.sessions {
		subscriptions = append(subscriptions, s.allSubscriptions...)
		if s.joinedAt != 0 {
			v.checkShownOnce(l, tailSubject{"login", s.id, 0}, s, s.dialedAt, s.joinedAt)
		}
	}

	for _, p := range l.publications {
		if p.confirmedAt == 0 || p.isTestament {
			continue
		}

		subject := tailSubject{"publish", p.session.id, p.id}
		v.checkShownOnce(l, subject, p.session, p.sentAt, p.confirmedAt)
		if lines := v.lines[subject]; len(lines) > 0 {
			checkTailReceivers(l, p, &lines[0], subscriptions)
		}
	}
}

// checkShownOnce checks the lines about something that a session's node did between two times.
func (v *tailViewer) checkShownOnce(l *ledger, subject tailSubject, s *session, from, until int64) {
	name := v.world.sites[s.node].name
	switch n := len(v.lines[subject]); {
	case n > 1:
		l.reportViolation(ruleTailOnce, "%d lines for %+v of session %v", n, subject, s)
	case n == 0 && !l.hasDuplicateName(name) && v.claimsToShow(name, from, until):
		l.reportViolation(ruleTailComplete, "no line for %+v of session %v at %v", subject, s, time.Duration(from))
	}
}

// claimsToShow reports whether the viewer was watching a node before a period, and got no notice
// about it soon afterwards.
func (v *tailViewer) claimsToShow(name string, from, until int64) (isWatched bool) {
	next, _ := slices.BinarySearch(v.pollTimes, until)
	if next+tailPatience >= len(v.pollTimes) {
		return false
	}

	for _, n := range v.notices[name] {
		switch {
		case n.At < from && n.Kind != tail.NoticeSkipped:
			isWatched = n.Kind == tail.NoticeWatching
		case n.At >= from && n.At <= v.pollTimes[next+tailPatience] && n.Kind != tail.NoticeWatching:
			return false
		}
	}
	return isWatched
}

// checkTailReceivers compares a count with the events that clients have received.
func checkTailReceivers(l *ledger, p *publication, line *tail.Line, subscriptions []*subscription) {
	var received, uncertain uint64
	for _, sub := range subscriptions {
		switch s := sub.session; {
		case sub.receivedTags[p.messageTag] && !p.isRetained:
			received++
		case sub.requestedAt > line.At || !l.nodeMayHold(sub, p.sentAt) || !sub.matches(p.topic):
		case sub.receivedTags[p.messageTag], sub.eventHandler != nil: // the event may have been replayed
			uncertain++
		case s.state != sessionOpen, s.stalledWithin(p.sentAt, l.clock()), l.dropsSlowConsumerEvents,
			l.mayBeDelayed(s.node, s.node, p.sentAt, l.clock()):
			uncertain++ // the event may not have left the node
		}
	}

	count := line.Receivers
	isTooHigh := count.Sent > received+uncertain
	isTooLow := count.IsExact && count.Sent+count.Withheld < received
	if isTooHigh || isTooLow {
		l.reportViolation(ruleTailReceivers, "%+v for %v (%s), which %d subscribers got, and %d more may have got",
			*count, p.messageTag, p.topic, received, uncertain)
	}
}

// nodeMayHold reports whether a subscription may still have existed on its node, which notices a
// reset later than the client.
func (l *ledger) nodeMayHold(sub *subscription, at int64) bool {
	s := sub.session
	if !s.wasResetByClient || sub.endedAt != s.endedAt {
		return isActiveAt(sub.endedAt, at)
	}
	return at < s.endedAt+l.tolerances.messageDelivery || l.mayBeDelayed(s.node, s.node, s.endedAt, at)
}
