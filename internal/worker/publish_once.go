package worker

import (
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	maxStreamNameBytes = 128
	// maxContinuedStreams limits the x_once streams that one session may continue with x_after. A
	// client needs only one.
	maxContinuedStreams = 64
	// maxUnverifiedClockLead is how far a receipt that its client could have forged may advance the
	// clock of the per-topic histories beyond this node's wall clock.
	maxUnverifiedClockLead = 7 * 24 * time.Hour
)

// publisherStreams holds a session's x_once streams, which are named sequences of publications in
// which the router detects duplicates. A stream that the client has continued from an earlier
// session with x_after has state and is stored. Other streams have no state, so only the most
// recently used stream is cached.
type publisherStreams struct {
	lastStreamName   string
	lastStream       *eventstore.OnceStream
	continuedStreams map[string]*eventstore.OnceStream
	nextRelayRequest uint64 // the request id that follows the PostgreSQL relay's last accepted publication
}

// onceStreamOf returns the stream that the options of a PUBLISH name, or the reason why they are
// invalid.
func (w *Worker) onceStreamOf(slot uint32, o *codec.Options) (stream *eventstore.OnceStream, reason string) {
	switch {
	case o.Has&codec.OptOnce == 0:
		return nil, "options.x_after requires options.x_once"
	case len(o.Stream) == 0 || len(o.Stream) > maxStreamNameBytes || o.StreamNumber > wamp.MaxID:
		return nil, "options.x_once must be [stream, n] with a random stream name of 1 to 128 bytes and n up to 2^53"
	}

	p := w.eventRecovery.onceStreamsBySlot[slot]
	if p == nil {
		if w.eventRecovery.onceStreamsBySlot == nil {
			w.eventRecovery.onceStreamsBySlot = map[uint32]*publisherStreams{}
		}
		p = &publisherStreams{}
		w.eventRecovery.onceStreamsBySlot[slot] = p
	}

	if p.lastStreamName != string(o.Stream) {
		p.lastStreamName = string(o.Stream)
		p.lastStream = p.continuedStreams[p.lastStreamName]
		if p.lastStream == nil {
			p.lastStream = w.eventRecovery.store.NewOnceStream(w.sessions.sessions[slot].identityScope(false), o.Stream)
		}
	}

	// Each request to the HTTP bridge may have reached another node than the previous one, so its
	// receipt is not stored. The bridge cannot repeat a request without its invalid receipt, as a
	// client would, so that counts as missing.
	if w.sessions.ofBridge.has(slot) {
		if o.Has&codec.OptAfter == 0 || p.applyReceipt(w, o.After) != nil {
			p.lastStream.AssumePredecessorsElsewhere(o.StreamNumber)
		}
		p.lastStream.RecordOwnNumber(o.StreamNumber)
		return p.lastStream, ""
	}

	if o.Has&codec.OptAfter == 0 {
		return p.lastStream, ""
	}
	if p.continuedStreams[p.lastStreamName] == nil && len(p.continuedStreams) >= maxContinuedStreams {
		return nil, "this session has reached the limit of 64 streams with options.x_after; use one stream per client"
	}
	if err := p.applyReceipt(w, o.After); err != nil {
		return nil, "options.x_after: " + err.Error() + "; publish without it"
	}

	if p.continuedStreams == nil {
		p.continuedStreams = map[string]*eventstore.OnceStream{}
	}
	p.continuedStreams[p.lastStreamName] = p.lastStream
	return p.lastStream, ""
}

// applyReceipt orders the next publications of p.lastStream after those that a receipt covers.
func (p *publisherStreams) applyReceipt(w *Worker, receipt []byte) error {
	if err := w.eventRecovery.store.ContinueOnceStream(w.now, p.lastStream, receipt); err != nil {
		return err
	}

	if clock := p.lastStream.HistoryClock(); clock != 0 {
		if w.config.KeyIsPublic {
			clock = min(clock, w.config.Epoch*1e3+w.now/1e3+maxUnverifiedClockLead.Microseconds())
		}
		w.notifyTables(route.Op{Kind: route.OpAdvanceHistoryClock, HistoryClock: clock})
	}
	return nil
}

// recordOrdinaryDelivery records that a subscription that is not kept gets an x_once publication.
func (r *recoveryState) recordOrdinaryDelivery(now int64, slot uint32, id uint64, f *wire.Frame, a eventstore.Arrival) {
	r.store.Floors().RecordOrdinaryDelivery(now, id, &f.Once)
	if (a.IsRepeat || a.IsLate()) && r.awaitedRetries.has(r.store, slot, id, f, a) {
		r.awaitedRetries.recordDelivery(slot, id, f)
	}
}
