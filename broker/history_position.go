package broker

import (
	"bytes"
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
)

// A result of kleeblatt.session.last can change the position of a kept subscription, and that
// position has to precede it. While the session's allowance for positions is used up, its results
// therefore wait. They are then computed in one step, and share a position.

// positionWaits holds the fetched histories that wait for their session's allowance.
type positionWaits struct {
	bySession map[uint64]*positionWait
	inOrder   []*positionWait // the oldest first
}

type positionWait struct {
	sessionID uint64
	until     int64 // fixed, so that new subscriptions cannot starve the results
	fetched   []fetchedResponse
}

type fetchedResponse struct {
	callID   uint64
	response *route.Response
}

// postponeForPosition reports whether a call has to wait until its session may get a position.
func (h *historyReads) postponeForPosition(now int64, callID uint64, fetched *route.Response) bool {
	call := h.lastEvents.calls[callID]
	if call == nil || fetched.Err != "" {
		return false
	}
	slot, isPending := h.broker.calls.CallerOf(callID)
	if !isPending {
		return false
	}
	r := h.broker.storeReaderOf(slot)
	if r == nil || !r.HasSubscription(call.query.ID) || now >= r.NextSubscriptionAt() {
		return false
	}

	waits := &h.lastEvents.awaitingPosition
	wait := waits.bySession[call.query.Caller]
	if wait == nil {
		if waits.bySession == nil {
			waits.bySession = map[uint64]*positionWait{}
		}
		wait = &positionWait{sessionID: call.query.Caller, until: r.NextSubscriptionAt()}
		waits.bySession[wait.sessionID] = wait
		waits.inOrder = append(waits.inOrder, wait)
		h.broker.core.ScheduleStoreTick(wait.until)
	}
	wait.fetched = append(wait.fetched, fetchedResponse{callID, fetched})
	return true
}

// continueAfterPositionWaits finishes the calls of the sessions whose wait has ended.
func (h *historyReads) continueAfterPositionWaits(now int64) {
	waits := &h.lastEvents.awaitingPosition
	var ended []*positionWait
	waits.inOrder = slices.DeleteFunc(waits.inOrder, func(wait *positionWait) bool {
		if now < wait.until {
			h.broker.core.ScheduleStoreTick(wait.until)
			return false
		}
		ended = append(ended, wait)
		return true
	})

	positions := h.store.NewPositionBudget()
	for i, wait := range ended {
		if h.yieldsAfter(now, positions) {
			waits.inOrder = append(ended[i:], waits.inOrder...)
			return
		}

		delete(waits.bySession, wait.sessionID)
		h.finishTogether(now, wait.fetched)
	}
}

// yieldsAfter reports whether the results of this step have used up a budget. It then schedules the
// next step.
func (h *historyReads) yieldsAfter(now int64, positions eventstore.PositionBudget) bool {
	if !h.store.HasUsedUp(positions) {
		return false
	}
	h.broker.core.ScheduleStoreTick(now)
	return true
}

// finishTogether computes the results of one session before it sends the first, so that one
// position covers all of them.
func (h *historyReads) finishTogether(now int64, fetched []fetchedResponse) {
	var completed []completedQuery
	for _, f := range fetched {
		if h.postponesResponse(now, f.callID, f.response) {
			continue
		}
		q := completeQuery(h.broker, f.callID, f.response)
		q.response.Payload.Raw = bytes.Clone(q.response.Payload.Raw) // the next result reuses the memory
		completed = append(completed, q)
	}

	for _, q := range completed {
		q.send(h.broker)
	}
}
