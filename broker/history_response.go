package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// OnQueryResponse sends the cluster loop's response to the caller, unless the call has ended.
func (b *Broker) OnQueryResponse(callID uint64, response *route.Response) {
	if b.eventRecovery.historyReads.postponesResponse(b.core.Now, callID, response) {
		return
	}
	if b.eventRecovery.historyReads.postponeForPosition(b.core.Now, callID, response) {
		return
	}

	completeQuery(b, callID, response).send(b)
}

// completedQuery is the outcome of a query, before it is sent.
type completedQuery struct {
	callID     uint64
	response   *route.Response
	reads      *sessionReads // nil unless the query is a history read
	isRepeated bool          // the response is discarded, and the read waits for another attempt
}

// completeQuery releases the resources of a query, and computes its final response. The caller must
// send the result before the worker delivers another event.
func completeQuery(b *Broker, callID uint64, response *route.Response) completedQuery {
	slot, isPending := b.calls.CallerOf(callID)
	if isPending && response.Make != nil {
		encoded := response.Made()
		response = &encoded
	}

	b.eventRecovery.historyReads.releaseCharges(callID)
	reads, isRepeated := b.eventRecovery.readScheduler.endAttempt(callID, response)
	if isRepeated || !isPending {
		slot = session.NoSlot
	}

	if slot != session.NoSlot && b.isResultQuarantined(slot, callID) {
		response = &route.Response{Err: wamp.ErrUnavailable, Text: session.QuarantineText}
	}
	response = b.eventRecovery.historyReads.finishLastEventsCall(b.core.Now, callID, slot, response)
	return completedQuery{callID, response, reads, isRepeated}
}

func (q completedQuery) send(b *Broker) {
	if q.reads != nil {
		defer b.eventRecovery.readScheduler.advance(q.reads)
	}
	if q.isRepeated {
		return
	}

	slot, isPending := b.calls.CallerOf(q.callID)
	if isPending && b.storeReaderOf(slot) != nil {
		b.storeReaderOf(slot).AnnounceResults()
	}

	b.calls.ReplyToQuery(q.callID, q.response)
}
