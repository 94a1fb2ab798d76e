package sim

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
)

func seconds(s int64) int64 { return s * int64(time.Second) }

// fakeJournal has one incarnation on each node, and all nodes know each other unless unknown is
// set.
type fakeJournal struct {
	list      []*faultIncident
	died      int64 // of node 1
	unknown   bool
	returnsAt int64      // of node 1, if it was given up
	unlinked  timePeriod // when nodes 0 and 1 had no link
	stopped   int64      // of node 0
	nodes     int
}

func (j *fakeJournal) faultIncidents() []*faultIncident { return j.list }
func (j *fakeJournal) incarnationAt(node int, _ int64) incarnation {
	return incarnation{node: node, startedAt: -seconds(60), exitedAt: map[int]int64{0: j.stopped, 1: j.died}[node]}
}
func (j *fakeJournal) mayHaveEnded(name string, at int64) bool {
	return name == "n01" && !isActiveAt(j.died, at)
}
func (j *fakeJournal) hadDuplicateName(incarnation, int64) bool      { return false }
func (j *fakeJournal) knowsIncarnation(int, incarnation, int64) bool { return !j.unknown }
func (j *fakeJournal) unknownToSurvivors(incarnation) bool           { return j.unknown }
func (j *fakeJournal) givenUpUntil(int, incarnation, int64) int64    { return j.returnsAt }
func (j *fakeJournal) mayBeCongested(int, int, int64, int64) bool    { return false }
func (j *fakeJournal) nodeCount() int                                { return j.nodes }
func (j *fakeJournal) mayHaveBeenCopying(incarnation) bool           { return false }
func (j *fakeJournal) wereCutOff(int, int, int64, int64) bool        { return false }

func (j *fakeJournal) wereUnlinked(a, b int, from, until int64) bool {
	return a+b == 1 && j.unlinked.from <= until && j.unlinked.until > max(from, 0)
}

// scene is an application that is connected to node 0 with two subscriptions, and a publisher on
// node 1.
type scene struct {
	now         int64
	journal     fakeJournal
	d           *deliveryChecker
	app         *resumingClientApp
	connection  *resumingConnection
	exact, wide *keptSubscription
	publisher   *session
}

func newScene() *scene {
	s := &scene{now: seconds(1), publisher: &session{serialNumber: 7, node: 1}}
	l := newLedger(func() int64 { return s.now })
	l.faultLevel = func(int, int, int64, int64) faultLevel { return faultLevelHealthy }
	s.d = &deliveryChecker{ledger: l, faultJournal: &s.journal}

	s.app = s.d.newApplication()
	s.connection = &resumingConnection{session: &session{joinedAt: s.now}, resumeCompletedAt: s.now}
	s.app.connections = []*resumingConnection{s.connection}

	s.exact = s.app.subscribe(pattern{wamp.Exact, "t.a"})
	s.wide = s.app.subscribe(pattern{wamp.Prefix, "u."})
	s.app.onSubscriptionStarted(s.connection, s.exact)
	s.app.onSubscriptionStarted(s.connection, s.wide)

	return s
}

func (s *scene) wait(d int64) { s.now += seconds(d) }

func (s *scene) publish(topic string, acknowledged bool) *publication {
	s.wait(1)

	l := s.d.ledger
	p := &publication{
		messageTag:  messageTag{7, uint32(len(l.publications) + 1)},
		session:     s.publisher,
		topic:       topic,
		sentAt:      s.now,
		confirmedAt: s.now,
	}
	if acknowledged {
		p.ackedAt = s.now
	}

	l.publications = append(l.publications, p)
	l.publicationsByTag[p.messageTag] = p
	return p
}

func (s *scene) get(k *keptSubscription, p *publication) {
	s.wait(1)
	s.app.recordAndCheckEvent(k, receivedEvent{p, s.now, s.connection})
}

func (s *scene) gap(reason, node string, k *keptSubscription) {
	s.wait(1)
	g := resume.Gap[*keptSubscription]{
		Reason:        reason,
		Node:          node,
		Subscriptions: []*keptSubscription{k},
		Complete:      reason == gapReasonCrashed,
	}
	s.app.gapNotices = append(s.app.gapNotices, &receivedGapNotice{Gap: g, receivedAt: s.now})
}

// fault adds one that starts now and lasts for some seconds.
func (s *scene) fault(kind faultSeverity, d int64) {
	s.journal.list = append(s.journal.list, &faultIncident{kind, timePeriod{s.now, s.now + seconds(d)}})
	if kind == crashWithClosedSockets {
		s.journal.died = s.now
	}
}

// subscribeDuring adds a subscription just after a fault of node 1 has begun.
func (s *scene) subscribeDuring(kind faultSeverity) *keptSubscription {
	s.wait(5)
	s.fault(kind, 2)
	if kind == shortPartition {
		s.journal.unlinked = s.journal.list[0].timePeriod
	} else {
		s.journal.died = s.now
	}

	s.wait(1)
	k := s.app.subscribe(pattern{wamp.Exact, "v"})
	s.app.onSubscriptionStarted(s.connection, k)
	return k
}

// replace ends a subscription, and then starts another one.
func (s *scene) replace(old *keptSubscription, topic string) *keptSubscription {
	old.endedAt = s.now
	s.wait(1)

	k := s.app.subscribe(pattern{wamp.Exact, topic})
	k.requestedAt = s.now
	s.app.onSubscriptionStarted(s.connection, k)
	return k
}

func TestDeliveryChecker(t *testing.T) {
	for _, c := range []struct {
		name    string
		history func(s *scene)
		rule    string // that it breaks
	}{
		{"all arrive", func(s *scene) { s.get(s.exact, s.publish("t.a", true)) }, ""},
		{"twice", func(s *scene) {
			p := s.publish("t.a", true)
			s.get(s.exact, p)
			s.get(s.exact, p)
		}, ruleNoDuplicates},
		{"reordered across subscriptions", func(s *scene) {
			first := s.publish("t.a", true)
			second := s.publish("u.a", true)
			s.get(s.wide, second)
			s.get(s.exact, first)
		}, ruleNoReorderings},
		{"reordered after an ended subscription", func(s *scene) {
			first := s.publish("v", true)
			s.get(s.exact, s.publish("t.a", true))
			s.get(s.replace(s.exact, "v"), first)
		}, ruleNoReorderings},
		{"again after an ended subscription", func(s *scene) {
			p := s.publish("t.a", true)
			s.get(s.exact, p)
			s.get(s.replace(s.exact, "t.a"), p)
		}, ruleNoDuplicates},
		{"lost", func(s *scene) { s.publish("t.a", true) }, ruleNoUnannouncedLoss},
		{"lost and announced", func(s *scene) {
			s.fault(severeFault, 1)
			s.publish("t.a", true)
			s.gap(gapReasonEvicted, "n01", s.exact)
		}, ""},
		{"announced for another node", func(s *scene) {
			s.fault(severeFault, 1)
			s.publish("t.a", true)
			s.gap(gapReasonEvicted, "n02", s.exact)
		}, ruleNoUnannouncedLoss},
		{"announced for another subscription", func(s *scene) {
			s.fault(severeFault, 1)
			s.publish("t.a", true)
			s.gap(gapReasonEvicted, "", s.wide)
		}, ruleNoUnannouncedLoss},
		{"evicted before it was published", func(s *scene) {
			s.fault(severeFault, 1)
			s.gap(gapReasonEvicted, "n01", s.exact)
			s.publish("t.a", true)
		}, ruleNoUnannouncedLoss},
		{"announced behind a later event", func(s *scene) {
			s.fault(severeFault, 1)
			s.publish("t.a", true)
			s.get(s.exact, s.publish("t.a", true))
			s.gap(gapReasonEvicted, "n01", s.exact)
		}, ruleNoUnannouncedLoss},
		{"published while unreachable", func(s *scene) {
			s.fault(severeFault, 1)
			s.gap(gapReasonUnreachable, "n01", s.exact)
			s.publish("t.a", true)
		}, ""},
		{"lost after the node was heard again", func(s *scene) {
			s.fault(severeFault, 1)
			s.gap(gapReasonUnreachable, "n01", s.exact)
			s.wait(10)
			s.get(s.exact, s.publish("t.a", true))
			s.publish("t.a", true)
		}, ruleNoUnannouncedLoss},
		{"unacknowledged in a crash", func(s *scene) {
			s.publish("t.a", false)
			s.fault(crashWithClosedSockets, 0)
			s.gap(gapReasonCrashed, "n01", s.exact)
		}, ""},
		{"acknowledged in a crash", func(s *scene) {
			s.publish("t.a", true)
			s.fault(crashWithClosedSockets, 0)
			s.gap(gapReasonCrashed, "n01", s.exact)
		}, ruleNoUnannouncedLoss},
		{"lost with a node that no survivor knows", func(s *scene) {
			s.publish("t.a", true)
			s.journal.unknown = true
		}, ""},
		{"lost with a forgotten node", func(s *scene) {
			s.publish("t.a", true)
			s.journal.returnsAt = never
		}, ""},
		{"lost although the forgotten node has returned", func(s *scene) {
			s.publish("t.a", true)
			s.journal.returnsAt = s.now
		}, ruleNoUnannouncedLoss},
		{"in flight at the unsubscribe", func(s *scene) {
			s.publish("t.a", true)
			s.exact.endedAt = s.now + 1
		}, ""},
		{"skipped before the unsubscribe", func(s *scene) {
			s.publish("t.a", true)
			s.get(s.exact, s.publish("t.a", true))
			s.exact.endedAt = s.now + 1
		}, ruleNoUnannouncedLoss},
		{"late without a fault", func(s *scene) {
			p := s.publish("t.a", true)
			s.wait(20)
			s.get(s.exact, p)
		}, ruleDeliveryDeadline},
		{"announced late", func(s *scene) {
			s.fault(severeFault, 90)
			s.publish("t.a", true)
			s.wait(50)
			s.gap(gapReasonUnreachable, "n01", s.exact)
		}, ruleDeliveryDeadline},
		{"announced late, in a run without promised times", func(s *scene) {
			s.d.ledger.waivesTimeLimits = true
			s.fault(severeFault, 90)
			s.publish("t.a", true)
			s.wait(50)
			s.gap(gapReasonUnreachable, "n01", s.exact)
			s.exact.endedAt = s.now
		}, ""},
		{"never announced, in a run without promised times", func(s *scene) {
			s.d.ledger.waivesTimeLimits = true
			s.publish("t.a", true)
		}, ruleNoUnannouncedLoss},
		{"announced 50 s after a crash during another fault", func(s *scene) {
			s.fault(severeFault, 10)
			s.publish("t.a", true)
			s.fault(crashWithClosedSockets, 0)
			s.wait(49)
			s.gap(gapReasonUnreachable, "n01", s.exact)
			s.exact.endedAt = s.now
		}, ruleDeliveryDeadline},
		{"announced 30 s after a crash alone", func(s *scene) {
			s.publish("t.a", false)
			s.fault(crashWithClosedSockets, 0)
			s.wait(29)
			s.gap(gapReasonCrashed, "n01", s.exact)
			s.exact.endedAt = s.now
		}, ruleDeliveryDeadline},
		{"a notice without a fault", func(s *scene) { s.gap(gapReasonEvicted, "n01", s.exact) }, ruleGapNoticeHasCause},
		{"a notice long after a fault", func(s *scene) {
			s.fault(severeFault, 1)
			s.wait(60)
			s.gap(gapReasonUnreachable, "n01", s.exact)
		}, ruleGapNoticeHasCause},
		{"a notice for an orderly restart", func(s *scene) {
			s.fault(gracefulRestart, 1)
			s.journal.died = s.now
			s.gap(gapReasonCrashed, "n01", s.exact)
		}, ruleGapNoticeHasCause},
		{"incomplete after a witnessed crash", func(s *scene) {
			s.fault(crashWithClosedSockets, 0)
			s.gap(gapReasonUnreachable, "n01", s.exact)
		}, ruleGapNoticeHasCause},
		{"incomplete after a short partition", func(s *scene) {
			s.wait(5)
			s.fault(shortPartition, 20)
			s.gap(gapReasonNoStart, "n01", s.exact)
		}, ruleGapNoticeHasCause},
		{"no_start in a partition", func(s *scene) {
			s.gap(gapReasonNoStart, "n01", s.subscribeDuring(shortPartition))
		}, ""},
		{"no_start after a crash", func(s *scene) {
			s.gap(gapReasonNoStart, "n01", s.subscribeDuring(crashWithClosedSockets))
		}, ""},
		{"no_start after a drain", func(s *scene) {
			s.gap(gapReasonNoStart, "n01", s.subscribeDuring(gracefulRestart))
		}, ruleGapNoticeHasCause},
		{"no_start from a reachable node", func(s *scene) {
			s.gap(gapReasonNoStart, "n02", s.subscribeDuring(shortPartition))
		}, ruleGapNoticeHasCause},
		{"no_start for an earlier subscription", func(s *scene) {
			s.subscribeDuring(shortPartition)
			s.gap(gapReasonNoStart, "n01", s.exact)
		}, ruleGapNoticeHasCause},
		{"incomplete after a crash in a partition", func(s *scene) {
			s.fault(shortPartition, 20)
			s.wait(5)
			s.fault(crashWithClosedSockets, 0)
			s.gap(gapReasonUnreachable, "n01", s.exact)
		}, ""},
		{"evicted after a long absence", func(s *scene) {
			s.connection.endStartedAt = s.now + 1
			s.wait(40)
			s.gap(gapReasonEvicted, "n01", s.exact)
		}, ""},
		{"evicted after a short absence", func(s *scene) {
			s.connection.endStartedAt = s.now + 1
			s.wait(20)
			s.gap(gapReasonEvicted, "n01", s.exact)
		}, ruleGapNoticeHasCause},
	} {
		s := newScene()
		c.history(s)
		s.wait(100)

		s.d.checkLosses()
		s.d.checkGapNotices()

		found := s.d.ledger.violations
		switch {
		case c.rule == "":
			if len(found) > 0 {
				t.Errorf("%s: the checker reports %v, want no violation", c.name, found)
			}
		case len(found) == 0:
			t.Errorf("%s: the checker reports nothing, want a violation of %q", c.name, c.rule)
		case slices.ContainsFunc(found, func(v violation) bool { return v.rule != c.rule }):
			t.Errorf("%s: the checker reports %v, want only violations of %q", c.name, found, c.rule)
		}
	}
}

// In a run without faults, an out_of_order notice about a retry needs both an eviction and an event
// that is missing.
func TestOutOfOrderNoticeForARetry(t *testing.T) {
	for _, c := range []struct {
		name                             string
		evictedAt, noticeFrom            string
		arrives, laterArrives, wantCause bool
	}{
		{name: "evicted and overtaken", evictedAt: "n01", noticeFrom: "n02", laterArrives: true, wantCause: true},
		{name: "the event arrived", evictedAt: "n01", noticeFrom: "n02", arrives: true, laterArrives: true},
		{name: "no later event arrived", evictedAt: "n01", noticeFrom: "n02"},
		{name: "evicted at another node", evictedAt: "n03", noticeFrom: "n02", laterArrives: true},
		{name: "not retried through that node", evictedAt: "n01", noticeFrom: "n03", laterArrives: true},
	} {
		s := newScene()
		publisher := s.d.newApplication()
		first := s.publish("t.a", false)
		second := s.publish("t.a", false)
		for _, p := range []*publication{first, second} {
			p.oncePublisher = publisher
			p.attempts = []*publishAttempt{{session: p.session, sentAt: p.sentAt}}
		}
		s.d.ledger.oncePublications = []*publication{first, second}

		if c.arrives {
			s.get(s.exact, first)
		}
		s.gap(gapReasonEvicted, c.evictedAt, s.exact)
		if c.laterArrives {
			s.get(s.exact, second)
		}
		first.attempts = append(first.attempts, &publishAttempt{session: &session{node: 2}, sentAt: s.now})
		s.gap(gapReasonOutOfOrder, c.noticeFrom, s.exact)

		if got := s.app.gapNoticeHasCause(s.app.gapNotices[1], 0); got != c.wantCause {
			t.Errorf("%s: the notice has a cause: got %t, want %t", c.name, got, c.wantCause)
		}
	}
}

func TestSubscriptionIsWantedUntilItsGraceEnds(t *testing.T) {
	l := newLedger(func() int64 { return 0 })
	p := pattern{wamp.Exact, "t.a"}
	l.keptSubscriptions[p] = []*subscription{{endedAt: seconds(100)}}

	graceEndsAt := seconds(100) + maxKeptSubscriptionGracePeriods*l.resumeGrace
	if !l.mayKeepSubscription(p, graceEndsAt) {
		t.Error("the ledger forbids a kept subscription at three times resume_grace after its end, want it allowed")
	}
	if l.mayKeepSubscription(p, graceEndsAt+seconds(10)) {
		t.Error("the ledger allows a kept subscription 10 s after its grace has ended, want it forbidden")
	}
	if l.mayKeepSubscription(pattern{wamp.Exact, "t.b"}, seconds(50)) {
		t.Error("the ledger allows a kept subscription that no client has requested, want it forbidden")
	}
}

func TestUnreachableAfterStopAndCrashOfOnlyPeer(t *testing.T) {
	for _, c := range []struct {
		name     string
		nodes    int
		leavesAt int64 // node 0 stops at 6 s, and node 1 crashes at 20 s
		hasCause bool
	}{
		{name: "absent for both", nodes: 2, leavesAt: 3, hasCause: true},
		{name: "connected at the stop", nodes: 2, leavesAt: 15},
		{name: "a third node has a copy", nodes: 3, leavesAt: 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScene()
			s.journal.nodes = c.nodes
			s.connection.endStartedAt = seconds(c.leavesAt)

			s.wait(4)
			s.fault(gracefulRestart, 1)
			s.journal.stopped = seconds(6)
			s.wait(15)
			s.fault(crashWithClosedSockets, 0)
			s.gap(gapReasonUnreachable, "n00", s.exact)

			if got := s.app.gapNoticeHasCause(s.app.gapNotices[0], 0); got != c.hasCause {
				t.Errorf("the notice has a cause: %v, want %v", got, c.hasCause)
			}
		})
	}
}
