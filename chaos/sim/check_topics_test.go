package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
)

// scriptedHistory builds the operation log of one topic by hand. Each operation takes one second.
type scriptedHistory struct {
	now        int64
	topic      topicLog
	sequences  map[string]*eventSequence
	checker    historyChecker
	counters   topicCounters
	violations []string
}

func newScriptedHistory(limits route.TopicLimits) *scriptedHistory {
	s := &scriptedHistory{now: int64(time.Hour), topic: topicLog{name: "room"}, sequences: map[string]*eventSequence{}}
	s.checker = historyChecker{limits: limits, counters: &s.counters,
		reportViolation: func(format string, args ...any) {
			s.violations = append(s.violations, fmt.Sprintf(format, args...))
		}}
	return s
}

func (s *scriptedHistory) wait(d time.Duration) { s.now += int64(d) }

// publishConcurrently sends one event for each letter, from the publisher of that name, and then
// acknowledges them all. Events are numbered from 0 in the order in which they are sent.
func (s *scriptedHistory) publishConcurrently(publishers string) {
	for _, name := range strings.Split(publishers, "") {
		if s.sequences[name] == nil {
			s.sequences[name] = &eventSequence{name: name, usesOnce: true}
		}

		sequence := s.sequences[name]
		sequence.lastNumber++
		s.topic.events = append(s.topic.events, &historyEvent{
			topic: &s.topic, sequence: sequence, number: sequence.lastNumber, payloadIndex: len(s.topic.events),
			attemptCount: 1, firstSentAt: s.now, lastSentAt: s.now, orderedAfter: s.now,
			ackedAt: s.now + int64(time.Millisecond),
		})
	}

	s.wait(time.Second)
}

// publish is like publishConcurrently, but each event is acknowledged before the next is sent.
func (s *scriptedHistory) publish(publishers string) {
	for _, name := range strings.Split(publishers, "") {
		s.publishConcurrently(name)
	}
}

func (s *scriptedHistory) retry(indexes ...int) {
	for _, i := range indexes {
		s.topic.events[i].attemptCount++
		s.topic.events[i].lastSentAt = s.now
	}
	s.topic.lastRetryAt = s.now
	s.wait(time.Second)
}

func (s *scriptedHistory) clear() {
	s.topic.clears = append(s.topic.clears,
		&historyClearCall{sentAt: s.now, endedAt: s.now + int64(time.Millisecond), wasConfirmed: true})
	s.wait(time.Second)
}

// read checks the read x with the given events as its result.
func (s *scriptedHistory) read(x historyRead, indexes ...int) {
	x.topic = &s.topic
	x.sentAt = s.now
	x.receivedAt = s.now + int64(time.Millisecond)
	if x.mayBeLost == nil {
		x.mayBeLost = neverLost
	}
	for _, i := range indexes {
		x.returned = append(x.returned,
			returnedEvent{historyEvent: s.topic.events[i], timestamp: s.topic.events[i].firstSentAt})
	}

	s.checker.checkRead(&x)
}

// TestHistoryCheckerFindsPlantedFaults passes correct and faulty results to the checker. The
// history has room for three events and 2,000 bytes, and a max_age of one minute.
func TestHistoryCheckerFindsPlantedFaults(t *testing.T) {
	complete := historyRead{}
	evicted := historyRead{notice: noticeEvicted}
	unreachable := historyRead{notice: noticeUnreachable, readFaults: readFaults{mayBeIncomplete: true}}

	for _, c := range []struct {
		name      string
		script    func(s *scriptedHistory)
		violation string // a part of the only violation, or "" if there must be none
	}{
		{"the newest events", func(s *scriptedHistory) {
			s.publish("abab")
			s.read(complete, 1, 2, 3)
		}, ""},
		{"the newest event is missing", func(s *scriptedHistory) {
			s.publish("abcd")
			s.read(complete, 0, 1, 2)
		}, "lacks event 3"},
		{"a hole", func(s *scriptedHistory) {
			s.publish("abcd")
			s.read(complete, 0, 2, 3)
		}, "lacks event 1"},
		{"too few events", func(s *scriptedHistory) {
			s.publish("abcd")
			s.read(complete, 2, 3)
		}, "although it fits"},
		{"too many events", func(s *scriptedHistory) {
			s.publish("abcd")
			s.read(complete, 0, 1, 2, 3)
		}, "exceeds the limits"},
		{"a duplicate", func(s *scriptedHistory) {
			s.publish("a")
			s.read(complete, 0, 0)
		}, "duplicate"},
		{"concurrent bursts in any order", func(s *scriptedHistory) {
			s.publishConcurrently("aaaabbbb")
			s.read(complete, 7, 2, 3)
		}, ""},
		{"a hole in a burst", func(s *scriptedHistory) {
			s.publishConcurrently("aaaabbbb")
			s.read(complete, 1, 3, 7)
		}, "lacks event 2"},
		{"a retried burst empties the history", func(s *scriptedHistory) {
			s.publishConcurrently("aaaa")
			s.retry(0, 1, 2, 3)
			s.read(complete)
		}, "although it fits"},
		{"a retry displaces one event", func(s *scriptedHistory) {
			s.publish("abcd")
			s.retry(0)
			s.read(complete, 2, 3)
		}, "lacks event 1"},
		{"the same with a notice", func(s *scriptedHistory) {
			s.publish("abcd")
			s.retry(0)
			s.read(evicted, 2, 3)
		}, ""},
		{"a retry is recorded again", func(s *scriptedHistory) {
			s.publish("abcd")
			s.retry(0)
			s.read(complete, 2, 3, 0)
		}, "lacks event 1"},
		{"a late copy precedes a missing event of its stream", func(s *scriptedHistory) {
			s.publish("aabc")
			s.retry(0)
			s.read(complete, 2, 3, 0)
		}, "lacks event 1"},
		{"the same after the whole topic was evicted", func(s *scriptedHistory) {
			s.publish("aa")
			s.topic.emptiedAt = s.now
			s.publish("bc")
			s.retry(0)
			s.read(complete, 2, 3, 0)
		}, ""},
		{"an unacknowledged event displaces one", func(s *scriptedHistory) {
			s.publish("abcd")
			s.topic.events[3].ackedAt = 0
			s.read(complete, 1, 2)
		}, ""},
		{"full by bytes", func(s *scriptedHistory) {
			s.publish("abc")
			s.topic.events[1].paddingBytes = 1900
			s.read(complete, 2)
		}, ""},
		{"an oversized event empties the history", func(s *scriptedHistory) {
			s.publish("abc")
			s.topic.events[1].paddingBytes = 2000
			s.topic.events[1].isOversized = true
			s.topic.events[1].ackedAt = 0 // so it needs no notice
			s.read(complete, 2)
		}, "lacks event 0"},
		{"a read spans an oversized event", func(s *scriptedHistory) {
			s.publish("abc")
			s.topic.events[1].isOversized = true
			s.read(complete, 0, 2)
		}, "spans the oversized event 1"},
		{"a wrong clock misplaces its own event", func(s *scriptedHistory) {
			s.publish("abcd")
			s.topic.events[3].orderedAfter = 0
			s.read(complete, 0, 1, 2)
		}, ""},
		{"a wrong clock deletes earlier events", func(s *scriptedHistory) {
			s.publish("aab")
			s.topic.events[1].orderedAfter = 0
			s.topic.events[1].clockError = -time.Hour
			s.read(complete, 2)
		}, "lacks event 0"},
		{"a silent eviction", func(s *scriptedHistory) {
			s.publish("a")
			s.topic.evictedAt = s.now
			s.read(complete)
		}, "lacks event 0"},
		{"a double loss", func(s *scriptedHistory) {
			s.publish("a")
			s.read(historyRead{readFaults: readFaults{mayBeLost: func(*historyEvent) bool { return true }}})
		}, ""},
		{"a gap after the cursor", func(s *scriptedHistory) {
			s.publish("abc")
			s.read(historyRead{cursor: s.topic.events[0]}, 2)
		}, "after the cursor"},
		{"last without more", func(s *scriptedHistory) {
			s.publish("ab")
			s.read(historyRead{limit: 1}, 1)
		}, "the detail more"},
		{"last with more", func(s *scriptedHistory) {
			s.publish("ab")
			s.read(historyRead{limit: 1, hasMore: true}, 1)
		}, ""},
		{"expiry", func(s *scriptedHistory) {
			s.publish("a")
			s.wait(time.Minute)
			s.read(complete)
		}, ""},
		{"a clear", func(s *scriptedHistory) {
			s.publish("a")
			s.clear()
			s.publish("a")
			s.read(complete, 1)
		}, ""},
		{"a clear removes a later event", func(s *scriptedHistory) {
			s.clear()
			s.publish("a")
			s.read(complete)
		}, "lacks event 0"},
		{"a notice does not excuse the order", func(s *scriptedHistory) {
			s.publish("aa")
			s.read(unreachable, 1, 0)
		}, "after event 1"},
		{"a notice does not excuse expiry", func(s *scriptedHistory) {
			s.publish("a")
			s.wait(time.Minute)
			s.read(unreachable, 0)
		}, "has expired"},
		{"a notice does not excuse a clear", func(s *scriptedHistory) {
			s.publish("a")
			s.clear()
			s.read(unreachable, 0)
		}, "was cleared"},
		{"unreachable without a fault", func(s *scriptedHistory) {
			s.read(historyRead{notice: noticeUnreachable})
		}, "there is no fault"},
		{"evicted without a cause", func(s *scriptedHistory) {
			s.publishConcurrently("aaaa")
			s.read(evicted, 1, 2, 3)
		}, "without a recent"},
		{"evicted after the history was refilled", func(s *scriptedHistory) {
			s.publish("a")
			s.retry(0)
			s.publish("bbbb")
			s.read(evicted, 2, 3, 4)
		}, "without a recent"},
		{"a displaced cursor", func(s *scriptedHistory) {
			s.publish("abcd")
			s.read(historyRead{cursor: s.topic.events[0], notice: noticeEvicted}, 1, 2, 3)
		}, ""},
		{"a stored cursor is reported as unknown", func(s *scriptedHistory) {
			s.publish("abc")
			s.read(historyRead{cursor: s.topic.events[0], notice: noticeEvicted}, 1, 2)
		}, "without a recent"},
	} {
		s := newScriptedHistory(route.TopicLimits{Events: 3, Bytes: 2000, MaxAge: time.Minute})
		c.script(s)

		switch {
		case c.violation == "":
			if len(s.violations) > 0 {
				t.Errorf("%s: the correct read causes the violations %q, want none", c.name, s.violations)
			}
		case len(s.violations) != 1:
			t.Errorf("%s: the faulty read causes the violations %q, want one with %q",
				c.name, s.violations, c.violation)
		case !strings.Contains(s.violations[0], c.violation):
			t.Errorf("%s: the faulty read is reported as %q, want %q in it", c.name, s.violations[0], c.violation)
		}
	}
}

func TestNeedlessNoticesAreCounted(t *testing.T) {
	s := newScriptedHistory(route.TopicLimits{Events: 3, Bytes: 2000})
	s.publish("abcd")
	s.retry(0)

	s.read(historyRead{notice: noticeEvicted}, 2, 3)
	s.read(historyRead{notice: noticeEvicted}, 1, 2, 3)

	if got := s.counters.ReadsEvicted; got != 2 {
		t.Errorf("the checker has counted %d reads with the notice evicted, want 2", got)
	}
	if got := s.counters.NeedlessEvicted; got != 1 {
		t.Errorf("the checker has counted %d needless notices, want 1 for the read that lacks nothing", got)
	}
	if len(s.violations) > 0 {
		t.Errorf("the notices after a retry cause the violations %q, want none", s.violations)
	}
}

func TestHistoryCheckerShowsHowTwoReadsDiffer(t *testing.T) {
	s := newScriptedHistory(route.TopicLimits{Events: 3, Bytes: 2000})
	s.publish("ab")
	a := returnedEvent{historyEvent: s.topic.events[0], timestamp: int64(time.Second)}
	b := returnedEvent{historyEvent: s.topic.events[1], timestamp: int64(2 * time.Second)}
	redated := b
	redated.timestamp += int64(time.Millisecond)

	for want, second := range map[string][]returnedEvent{
		"the first dates event 1 (b/1 in room) at 2s, and the second at 2.001s":          {a, redated},
		"the first has event 0 (a/1 in room) where the second has event 1 (b/1 in room)": {b, a},
		"only the first has event 1 (b/1 in room)":                                       {a},
		"only the second has event 0 (a/1 in room)":                                      {a, b, a},
	} {
		s.violations = nil
		s.checker.checkReadsAgree([]*historyRead{
			{topic: &s.topic, returned: []returnedEvent{a, b}},
			{topic: &s.topic, returned: second},
		}, s.now)

		if len(s.violations) != 1 || !strings.HasSuffix(s.violations[0], want) {
			t.Errorf("got the violations %q, want one that ends with %q", s.violations, want)
		}
	}
}

func TestHistoryCheckerFindsSwappedPublishers(t *testing.T) {
	s := newScriptedHistory(route.TopicLimits{Events: 3, Bytes: 2000})
	s.publish("a")
	s.wait(time.Second)
	s.publish("b")
	a := returnedEvent{historyEvent: s.topic.events[0]}
	b := returnedEvent{historyEvent: s.topic.events[1]}

	s.checker.checkPublicationOrder(&historyRead{topic: &s.topic, returned: []returnedEvent{a, b}})
	s.checker.checkPublicationOrder(&historyRead{topic: &s.topic, returned: []returnedEvent{b, a}})

	if len(s.violations) != 1 || !strings.HasSuffix(s.violations[0], "which was published later: [1 0]") {
		t.Errorf("got the violations %q, want one for the swapped read", s.violations)
	}
}
