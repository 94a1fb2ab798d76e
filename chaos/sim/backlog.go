package sim

import (
	"time"

	"kleeblatt/internal/testing/simnode"
	"kleeblatt/transport/link"
)

// Publishers slow down to the pace of a full link, so their large events can still be waiting when
// the clients stop. The final checks need idle clients, so the idle time at the end of a run counts
// from when the links have carried that backlog.

const (
	backlogPollInterval = 100 * time.Millisecond
	// maxBacklogTime limits the postponement, so that a link that stays full fails the final
	// checks.
	maxBacklogTime = int64(2 * time.Minute)
)

// postponeEndForBacklog moves the end of the run while a link is full, until the deadline.
func (w *World) postponeEndForBacklog(deadline int64) {
	isAboutToEnd := !w.isDriven && w.now >= w.endsAt-int64(backlogPollInterval)
	if w.now >= deadline || isAboutToEnd {
		return
	}

	if w.hasFullLink() {
		endsAt := w.now + int64(idleTimeBeforeRunEnd)
		if x := w.faultJournal.latestSevereIncident; x != nil && x.until == w.endsAt { // a fault that is never repaired
			x.until = endsAt
		}
		w.endsAt = endsAt
	}

	w.scheduleAfter(backlogPollInterval, func() { w.postponeEndForBacklog(deadline) })
}

func (w *World) hasFullLink() (isFull bool) {
	for _, s := range w.sites {
		if p := s.process; p != nil && !p.isPaused {
			p.simNode.EachPeer(func(x *simnode.PeerView) { isFull = isFull || (x.Path == link.Up && x.Full) })
		}
	}
	return isFull
}

// recordFullLink records a sample of one of the site's links. A saturated link has short breaks, so
// a sample covers the adjacent ones.
func (s *site) recordFullLink(x *simnode.PeerView) {
	const margin = int64(2 * internalCheckInterval)
	w := s.world
	if x.Path == link.Up && x.Full && w.plan.has(withLargeEvents) {
		s.fullLinkPeriods.add(timePeriod{w.now - margin, w.now + margin})
	}
}

// backlogEnd implements ledger.backlogEnd.
func (w *World) backlogEnd(node int, at int64) int64 {
	for _, x := range w.sites[node].fullLinkPeriods.finishedPeriods {
		if x.from <= at && at < x.until {
			return x.until
		}
	}
	return at
}

// mayHaveBacklogs reports whether a message can wait for any time without a fault: behind large
// events on a shrunken link, or in the mailbox of a worker that starts slowly with small steps.
func (w *World) mayHaveBacklogs() bool {
	return w.plan.has(withLargeEvents) || (w.plan.has(withSlowStarts) && w.params.limits.mailboxEntries != 0)
}

// hasTimedOut reports whether a call of kleeblatt.session.last has waited its whole time.
func (h *historyRead) hasTimedOut() bool {
	return h.limit != 0 && h.receivedAt-h.sentAt >= int64(5*time.Second)
}

// recordBacklogAtExit records whether large events still fill a link when the last step of a drain
// begins.
func (p *process) recordBacklogAtExit() {
	w := p.site.world
	p.simNode.EachPeer(func(x *simnode.PeerView) {
		if !w.plan.has(withLargeEvents) || x.Path != link.Up {
			return
		}

		if x.Full || x.WindowBytes() >= w.params.linkInFlightBytes {
			w.logf("%v is to exit with a backlog of %d bytes for %s", p, x.WindowBytes(), x.Name)
			p.exitsWithBacklog = true
		}
	})
}

// scheduleBeforeEnd calls f when the duration d remains of the run, even if its end is postponed
// meanwhile.
func (w *World) scheduleBeforeEnd(d time.Duration, f func()) {
	endsAt := w.endsAt
	w.scheduleAt(endsAt-int64(d), func() {
		if w.endsAt == endsAt {
			f()
		} else {
			w.scheduleBeforeEnd(d, f)
		}
	})
}
