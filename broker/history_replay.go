package broker

import (
	"slices"
	"time"

	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// replayCheckInterval is how often a call of kleeblatt.session.last checks whether its session's
// replay has caught up.
const replayCheckInterval = int64(10 * time.Millisecond)

// maxReplayedKeys limits the replayed events that a call of kleeblatt.session.last remembers. At
// the limit, it reads the history again.
const maxReplayedKeys = 256

// recordReplayedEvent notifies a subscriber's calls of kleeblatt.session.last that its replay has
// delivered an event.
func (h *historyReads) recordReplayedEvent(session, subscription uint64, f *wire.Frame) {
	h.lastEvents.recentArrivals.Add(h.epoch+h.broker.core.Now/1e6, f)

	reads := h.broker.eventRecovery.readScheduler.bySession[session]
	if reads == nil || f.IsHeldCopy() {
		return
	}

	for _, r := range reads.running {
		if r.query.ID != subscription {
			continue
		}

		call := h.lastEvents.calls[r.callID]
		if call == nil {
			continue
		}
		if live := h.lastEvents.liveEventsBySubscription[subscription]; !history.Fits(f, live.limits) {
			live.AddOmission() // no read would find the event
		} else if len(call.replayedKeys) < maxReplayedKeys {
			call.replayedKeys = append(call.replayedKeys, f.Key())
		}
	}
}

// lacksReplayedEvent reports whether the replay may have delivered an event that came too late for
// the read, and whose live frame was lost.
func (c *lastEventsCall) lacksReplayedEvent(live *liveEventsDuringRead, fetched *route.Response) bool {
	return len(c.replayedKeys) == maxReplayedKeys || !live.HasAll(c.replayedKeys, fetched.Records)
}

// postponeForReplay reports whether a call of kleeblatt.session.last has to wait for its session's
// replay. The result ends where the subscription's next event begins, so it would lack the
// acknowledged events that the replay has not reached.
func (h *historyReads) postponeForReplay(now int64, callID uint64, fetched *route.Response) bool {
	x := &h.lastEvents
	call := x.calls[callID]
	if call == nil || fetched.Err != "" || fetched.Incomplete || now >= call.deadline {
		return false
	}
	if !h.awaitsReplay(now, call) && !call.lacksReplayedEvent(x.liveEventsBySubscription[call.query.ID], fetched) {
		return false
	}

	x.awaitingReplay = append(x.awaitingReplay, call)
	h.broker.core.ScheduleStoreTick(now + replayCheckInterval)
	return true
}

func (h *historyReads) awaitsReplay(now int64, call *lastEventsCall) bool {
	slot, isPending := h.broker.calls.CallerOf(call.callID)
	if !isPending || now >= call.deadline {
		return false
	}
	r := h.broker.storeReaderOf(slot)
	return r != nil && r.HasSubscription(call.query.ID) && r.IsReplayBehind(call.query.ID, call.confirmationTicket)
}

// continueAfterReplays reads the history again for the calls whose wait has ended, because replayed
// events bypass a call.
func (h *historyReads) continueAfterReplays(now int64) {
	x := &h.lastEvents
	if len(x.awaitingReplay) == 0 {
		return
	}

	if now >= x.nextReplayCheckAt {
		x.nextReplayCheckAt = now + replayCheckInterval
		x.awaitingReplay = slices.DeleteFunc(x.awaitingReplay, func(call *lastEventsCall) bool {
			if h.awaitsReplay(now, call) {
				return false
			}
			h.requestHistory(call)
			return true
		})
	}
	h.broker.core.ScheduleStoreTick(x.nextReplayCheckAt)
}
