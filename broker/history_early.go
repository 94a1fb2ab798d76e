package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// earlyRead is a read of kleeblatt.session.last that runs while the other nodes confirm the
// subscription. That is possible for a live kept subscription, because the worker sees every event
// that precedes a confirmation, and so can check that the read has it. The result still waits for
// the confirmations, which put all acknowledged events into the past.
type earlyRead struct {
	reader        *eventstore.SessionReader
	interruptions uint32 // the reader's count when the read began
	awaitsSources bool
	response      *route.Response // the history, while it waits for the confirmations
}

func (h *historyReads) requestHistory(call *lastEventsCall) {
	call.replayedKeys = nil
	h.broker.core.EmitEffect(session.Effect{Kind: session.FxQuery, Query: call.query, Token: call.callID})
}

// startEarlyReads requests the history for the calls that wait only for other nodes. It waits for
// this node's workers, because they pass a publication to each other before they pass it to the
// history.
func (h *historyReads) startEarlyReads() {
	x := &h.lastEvents
	for ; x.locallyConfirmedCount < len(x.awaitingSources); x.locallyConfirmedCount++ {
		call := x.awaitingSources[x.locallyConfirmedCount]
		if !h.store.LocalSourcesConfirmed(call.confirmationTicket) {
			return
		}

		slot, isPending := h.broker.calls.CallerOf(call.callID)
		if !isPending {
			continue
		}
		if r := h.broker.storeReaderOf(slot); r != nil && r.HasSubscription(call.query.ID) && r.IsLive(0) {
			call.earlyRead = &earlyRead{reader: r, interruptions: r.Interruptions(), awaitsSources: true}
			h.stats.EarlyReads++
			h.requestHistory(call)
		}
	}
}

// continueAfterConfirmations requests a call's history, unless an early read has done so.
func (h *historyReads) continueAfterConfirmations(call *lastEventsCall) {
	early := call.earlyRead
	if early == nil {
		h.requestHistory(call)
		return
	}

	early.awaitsSources = false
	if early.response != nil {
		h.broker.OnQueryResponse(call.callID, early.response)
	}
}

// postponeResult reports whether a call has to wait for its confirmations or for a second read,
// despite this response.
func (h *historyReads) postponeResult(callID uint64, fetched *route.Response) bool {
	call := h.lastEvents.calls[callID]
	if call == nil || call.earlyRead == nil {
		return false
	}

	early := call.earlyRead
	if early.awaitsSources {
		early.response = fetched
		return true
	}

	call.earlyRead = nil
	if fetched.Err != "" || !h.broker.calls.IsCallPending(callID) {
		return false
	}

	live := h.lastEvents.liveEventsBySubscription[call.query.ID]
	stayedLive := early.reader.IsLive(call.confirmationTicket) && early.reader.Interruptions() == early.interruptions
	if stayedLive && live.IsStoredUpTo(call.firstLiveEventIndex, call.confirmationTicket, fetched.Records) {
		return false
	}

	h.stats.RepeatedReads++
	h.requestHistory(call)
	return true
}
