package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
)

// maxOpenFollowers is the number of followers at which a new one replaces an earlier one.
const maxOpenFollowers = 6

// followerLoad opens topics with kleeblatt.session.last while events are published to them, and
// reads topics while they move between nodes. check_join.go judges what the followers show.
type followerLoad struct {
	run        *storageRun
	workload   *workload
	all, open  []*follower
	readers    []*historyReader // those of readWhileTopicsMove
	lastMoveAt int64
}

// follower is a client that shows the past of one topic, and then its live events. With x_keep, it
// resumes after a reconnect.
type follower struct {
	*historyReader
	owner    *followerLoad
	index    int
	topic    *topicLog
	isKept   bool
	handlers []*pastHandler

	position   string
	seenEvents []string // since the position, as JSON
	hasGap     bool     // it has had a notice with complete: false
	liveSince  int64    // when the session had its past, or had resumed; 0 until then
	liveUntil  int64    // the latest time at which it had been receiving events for long enough to have caught up
}

// pastHandler is one subscribe call of an application. Several can share a subscription.
type pastHandler struct {
	past *historyRead
	live []*historyEvent
}

func (f *follower) String() string {
	return fmt.Sprintf("follower %d of %s (keep: %v)", f.index, f.topic.name, f.isKept)
}

func (l *followerLoad) start(r *storageRun, t *workload, interval time.Duration) {
	l.run = r
	l.workload = t

	r.world.repeat(2*interval, l.openTopic)
	r.world.repeat(interval, l.disturbFollower)
	r.world.repeat(time.Second, func() {
		l.open = slices.DeleteFunc(l.open, func(f *follower) bool { return !f.stayConnected() })
	})
}

func (l *followerLoad) openTopic() {
	r := l.run
	w := l.run.world
	s := r.siteForClient(nil)
	if !r.isLoaded || s == nil {
		return
	}

	if len(l.open) == maxOpenFollowers {
		f := pickRandom(w.random, l.open)
		f.disconnect()
		l.open = removeFromList(l.open, f)
	}

	f := &follower{
		historyReader: r.newReader(w),
		owner:         l,
		index:         len(l.all),
		topic:         pickRandom(w.random, r.publishers).randomTopic(),
	}
	f.isKept = !f.topic.isNeverKept && w.withProbability(0.7)
	l.all = append(l.all, f)
	l.open = append(l.open, f)

	f.connectTo(s)
	f.addHandler()
}

// disturbFollower adds a second handler to a follower, or breaks its connection.
func (l *followerLoad) disturbFollower() {
	w := l.run.world
	if len(l.open) == 0 || !l.run.isLoaded {
		return
	}

	f := pickRandom(w.random, l.open)
	switch {
	case !f.isConnected() || f.liveSince == 0 || f.pendingRead != nil:
	case len(f.handlers) == 1 && w.withProbability(0.3):
		f.addHandler()
	case f.isKept:
		f.disconnect()
		l.publishSoon(f.topic, 2)
	}
}

// publishSoon publishes n events within the round trips that a subscription and a read take. A
// publisher sometimes loses its connection just after sending, and retries at once or after the
// read.
func (l *followerLoad) publishSoon(t *topicLog, n int) {
	r := l.run
	w := l.run.world
	delay := w.params.maxPacketDelay
	publishers := slices.DeleteFunc(slices.Clone(r.publishers), func(x *historyPublisher) bool {
		return !slices.Contains(x.topics, t)
	})
	x := pickRandom(w.random, publishers)

	for range n {
		w.scheduleAfter(w.params.maxClientDelay/2+w.randomDuration(0, 10*delay), func() {
			if !r.isLoaded || r.hasTightBudgets || !x.isConnected() {
				return
			}

			x.publish(t)
			if x.sequence.usesOnce && w.withProbability(0.15) {
				w.scheduleAfter(w.randomDuration(0, 2*delay),
					pickRandom(w.random, []func(){x.reconnect, x.client.conn.close}))
			}
		})
	}
}

// readWhileTopicsMove aims reads at the round trips after a node has joined or left, in which its
// topics change their nodes.
func (l *followerLoad) readWhileTopicsMove(t transition) {
	r := l.run
	if r == nil || t >= connectionOpened || r.world.now-l.lastMoveAt < int64(200*time.Millisecond) {
		return
	}

	w := r.world
	l.lastMoveAt = w.now
	l.readers = slices.DeleteFunc(l.readers, func(x *historyReader) bool { return !x.isConnected() })

	if w.withProbability(0.3) {
		w.aimer.soon(l.openTopic)
	}

	w.scheduleAfter(0, func() {
		s := r.siteForClient(nil)
		if s != nil {
			x := r.newReader(w)
			l.readers = append(l.readers, x)
			x.connect(s, false)
			l.readInSuccession(x, 5)
		}
	})
}

func (l *followerLoad) readInSuccession(x *historyReader, remaining int) {
	w := x.world
	if remaining == 0 || !l.run.isLoaded {
		x.disconnect()
		return
	}

	w.counters.strictness.ReadsDuringMoves++
	x.read(&historyRead{topic: pickRandom(w.random, l.run.topics)}, func() { l.readInSuccession(x, remaining-1) })
}

// leave closes the sessions at a site.
func (l *followerLoad) leave(s *site) {
	readers := slices.Clone(l.readers)
	for _, f := range l.open {
		readers = append(readers, f.historyReader)
	}

	for _, x := range readers {
		if x.client.conn.site == s {
			x.disconnect()
		}
	}
}

func (f *follower) connectTo(s *site) {
	f.world.logf("%v connects to %s", f, s.name)
	f.connect(s, f.isKept)
	f.client.onEvent = f.onEvent
	f.liveSince = 0
}

func (f *follower) addHandler() {
	w := f.world
	h := &pastHandler{past: &historyRead{topic: f.topic, limit: pickRandom(w.random, []int{1, 3, 100, 100})}}
	f.owner.publishSoon(f.topic, 4)

	f.read(h.past, func() {
		if h.past.errorURI != "" {
			f.disconnect()
			return
		}

		w.logf("%v has its past", f)
		w.counters.strictness.PastsJoined++
		f.handlers = append(f.handlers, h)
		f.liveSince = earliestNonZero(f.liveSince, w.now)

		if f.isKept && w.withProbability(0.2) {
			f.disconnect()
		}
	})
}

// stayConnected resumes if that is necessary. It returns false if the follower has ended.
func (f *follower) stayConnected() bool {
	now := f.world.now
	switch {
	case f.isConnected():
		if f.liveSince != 0 && now-f.liveSince > defaultTolerances.messageDelivery && f.client.conn.process.isServing {
			f.liveUntil = now
		}
	case !f.isKept || len(f.handlers) == 0 || f.owner.workload.ledger.usesShortIDs: // resuming relies on equal ids
		return false
	default:
		s := f.owner.run.siteForClient(nil)
		if s != nil {
			f.resumeAt(s)
		}
	}
	return true
}

func (f *follower) resumeAt(s *site) {
	f.connectTo(s)
	f.hasResumed = true

	f.subscribe(wamp.TopicPosition, true, func(float64) {})
	f.subscribe(f.topic.name, true, func(id float64) {
		f.subscriptionIDs[f.topic] = id
		f.client.request(f.onResumed, wamp.Call, `{},%q,[%q,[%s],[%.0f]]`,
			wamp.ProcedureResume, f.position, strings.Join(f.seenEvents, ","), id)
	})
}

func (f *follower) onResumed(reply []any) {
	if !callSucceeded(reply) {
		f.disconnect()
		return
	}

	f.world.counters.strictness.FollowersResumed++
	f.liveSince = f.world.now
}

func (f *follower) onEvent(event []any) {
	w := f.world
	args := event[4].([]any)
	if position, isPosition := args[0].(string); isPosition {
		w.logf("%v gets a position with the gaps %v", f, args[1])
		f.position = position
		f.seenEvents = nil

		isIncomplete := func(gap any) bool { return gap.(map[string]any)["complete"] == false }
		if slices.ContainsFunc(args[1].([]any), isIncomplete) {
			f.hasGap = true
		}
		return
	}

	e := f.load.eventOf(args)
	w.logf("%v gets %v", f, e)
	e.recordDelivery(f.client.conn.site)
	f.seenEvents = append(f.seenEvents, fmt.Sprintf("[%.0f,%.0f]", event[1], event[2]))

	for _, h := range f.handlers {
		f.checkLiveEvent(h, e)
		h.live = append(h.live, e)
	}
}
