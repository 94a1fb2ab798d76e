package sim

import (
	"testing"
	"time"
)

// A node is isolated at second 10, forget_after is 20 s, and the cluster is safe at second 40. A
// read lacks the only event.
func TestSingleFaultsExcuseOnlyEventsOfAForgottenNode(t *testing.T) {
	const isolated, other = 0, 1
	const ordinary, synced = 0, 1

	for name, c := range map[string]struct {
		topic, ackedBy, readOn int
		readAt                 time.Duration // in seconds
		notice                 historyNotice
		isAllowed              bool
	}{
		"acknowledged alone":          {ordinary, isolated, other, 31, noticeNone, true},
		"before forget_after":         {ordinary, isolated, other, 29, noticeNone, false},
		"after the return":            {ordinary, isolated, other, 41, noticeNone, false},
		"read on the isolated node":   {ordinary, isolated, isolated, 31, noticeNone, false},
		"with disks=2":                {synced, isolated, other, 31, noticeNone, false},
		"confirmed by two nodes":      {ordinary, other, other, 31, noticeNone, false},
		"reported as evicted":         {ordinary, other, other, 31, noticeEvicted, false},
		"unreachable during a fault":  {ordinary, other, other, 31, noticeUnreachable, true},
		"unreachable when it is safe": {ordinary, other, other, 41, noticeUnreachable, false},
	} {
		w := NewWorld(Options{Seed: 2, singleFaults: true})
		r := w.newSingleFaultScenario()
		r.forgetAfter = 20 * time.Second
		fault := &singleFault{
			beganAt:       int64(10 * time.Second),
			safeAt:        never,
			allowsNotices: true,
			isolatedHost:  r.addHost(""),
		}
		r.faults = []*singleFault{fault}
		r.addHost("")

		w.now = int64(15 * time.Second)
		topic := r.topics[c.topic]
		e := &historyEvent{
			topic:        topic,
			sequence:     &eventSequence{},
			number:       1,
			firstSentAt:  w.now,
			orderedAfter: w.now,
			ackedAt:      w.now,
		}
		topic.events = append(topic.events, e)
		r.onPublished(&historyAttempt{event: e, site: w.sites[c.ackedBy]}, nil)

		w.now = int64(c.readAt * time.Second)
		fault.safeAt = int64(40 * time.Second)
		r.onReadResult(&historyRead{
			site:       w.sites[c.readOn],
			topic:      topic,
			sentAt:     w.now,
			receivedAt: w.now,
			notice:     c.notice,
		})

		if isAllowed := len(w.violations) == 0; isAllowed != c.isAllowed {
			t.Errorf("%s: the checker allows the read: %v, want %v; the violations are %q",
				name, isAllowed, c.isAllowed, w.violations)
		}
	}
}

func TestLatePeerExcusesNoticesOnlyBriefly(t *testing.T) {
	for sinceSafety, wantAllowed := range map[time.Duration]bool{10 * time.Second: true, 13 * time.Second: false} {
		w := NewWorld(Options{Seed: 2, singleFaults: true})
		r := w.newSingleFaultScenario()
		r.faults = []*singleFault{{safeAt: int64(time.Minute), allowsNotices: true, leavesLatePeer: true}}
		host := r.addHost("")

		w.now = int64(time.Minute + sinceSafety)
		r.onReadResult(&historyRead{
			site:       host.site,
			topic:      r.topics[0],
			sentAt:     w.now,
			receivedAt: w.now,
			notice:     noticeUnreachable,
		})

		if isAllowed := len(w.violations) == 0; isAllowed != wantAllowed {
			t.Errorf("after %v, the checker allows the notice: %v, want %v", sinceSafety, isAllowed, wantAllowed)
		}
	}
}
