package broker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// A result of kleeblatt.session.last includes an x_once event that is still in transit if its
// successor has arrived, because the past would otherwise have a hole. The subscription then skips
// the live copy, so an earlier handler that shares it would never get the event. The result
// therefore waits for one more confirmation from the sources, which follows that copy. A kept
// subscription needs no such wait, because it holds back the successor.

// overtakenEventWait is a fetched history that waits for the live copies of its events.
type overtakenEventWait struct {
	call     *lastEventsCall
	response *route.Response
	ticket   wire.ConfirmationSerial
}

// postponeForOvertakenEvent reports whether a call has to wait for the live copy of an event in its
// result.
func (h *historyReads) postponeForOvertakenEvent(now int64, callID uint64, fetched *route.Response) bool {
	x := &h.lastEvents
	call := x.calls[callID]
	if call == nil || call.hasAwaitedOvertakenEvents || fetched.Err != "" || now >= call.deadline {
		return false
	}

	slot, isPending := h.broker.calls.CallerOf(callID)
	id := call.query.ID
	if !isPending {
		return false
	}
	if r := h.broker.storeReaderOf(slot); r != nil && r.HasSubscription(id) {
		return false
	}

	x.fetched.Load(fetched.Records)
	subscriber := historySubscriber{h.store, nil, subscriberOf(slot, id), call.confirmationTicket}
	if !x.liveEventsBySubscription[id].AwaitsOvertakenEvent(x.fetched, subscriber) {
		return false
	}

	call.hasAwaitedOvertakenEvents = true
	x.awaitingOvertaken = append(x.awaitingOvertaken,
		overtakenEventWait{call, fetched, h.store.RequestConfirmations(now, call.deadline)})
	h.broker.core.ScheduleStoreTick(now)
	return true
}

// continueAfterOvertakenEvents finishes the calls whose wait has ended.
func (h *historyReads) continueAfterOvertakenEvents(now int64) {
	x := &h.lastEvents
	if len(x.awaitingOvertaken) == 0 {
		return
	}

	var ended []overtakenEventWait
	x.awaitingOvertaken = slices.DeleteFunc(x.awaitingOvertaken, func(wait overtakenEventWait) bool {
		if now < wait.call.deadline && !h.store.AwaitedSourcesConfirmed(wait.ticket) {
			h.broker.core.ScheduleStoreTick(wait.call.deadline)
			return false
		}
		ended = append(ended, wait)
		return true
	})

	positions := h.store.NewPositionBudget()
	for i, wait := range ended {
		if h.yieldsAfter(now, positions) {
			x.awaitingOvertaken = append(ended[i:], x.awaitingOvertaken...)
			return
		}

		h.broker.OnQueryResponse(wait.call.callID, wait.response)
	}
}
