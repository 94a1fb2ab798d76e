package broker

import (
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	maxSequenceNameBytes = 128
	// maxContinuedSequences limits the publisher sequences that one session may continue with
	// x_after. A client needs only one.
	maxContinuedSequences = 64
	// maxUnverifiedClockLead is how far a receipt that its client could have forged may advance the
	// clock of the per-topic histories beyond this node's wall clock.
	maxUnverifiedClockLead = 7 * 24 * time.Hour
)

// publisherSequences holds a session's publisher sequences, which are named series of
// publications in which the router detects duplicates. A sequence that the client has continued
// from an earlier session with x_after has state and is stored. Other sequences have no state, so
// only the most recently used sequence is cached.
type publisherSequences struct {
	lastSequenceName   string
	lastSequence       *eventstore.OnceSequence
	continuedSequences map[string]*eventstore.OnceSequence
	lastRepeatVersion  uint64 // the version of the last retained publication with x_repeat
	nextRelayRequest   uint64 // the request id that follows the PostgreSQL relay's last accepted publication

	lastAckAt    int64 // when the latest publication requested PUBLISHED
	isPipelining bool  // another one had done so in the same loop iteration
}

// recordAckRequest reports whether the session's next publication will probably follow in this loop
// iteration, so that a shared receipt is worth waiting for.
func (p *publisherSequences) recordAckRequest(now int64) (expectsMore bool) {
	wasPipelining := p.isPipelining
	p.isPipelining = p.lastAckAt == now
	p.lastAckAt = now
	return wasPipelining || p.isPipelining
}

// onceSequenceOf returns the sequence that the options of a PUBLISH name, or the reason why they
// are invalid.
func (b *Broker) onceSequenceOf(slot uint32, o *codec.Options) (sequence *eventstore.OnceSequence, reason string) {
	switch {
	case o.Has&codec.OptOnce == 0:
		return nil, "options.x_after requires options.x_once"
	case len(o.Sequence) == 0 || len(o.Sequence) > maxSequenceNameBytes || o.OnceNumber > wamp.MaxID:
		return nil, "options.x_once must be [stream, n] with a random stream name of 1 to 128 bytes and n up to 2^53"
	}

	p := b.eventRecovery.onceSequencesBySlot.get(slot)
	if p == nil {
		p = &publisherSequences{}
		b.eventRecovery.onceSequencesBySlot.set(slot, p)
	}

	if p.lastSequenceName != string(o.Sequence) {
		p.lastSequenceName = string(o.Sequence)
		p.lastSequence = p.continuedSequences[p.lastSequenceName]
		if p.lastSequence == nil {
			p.lastSequence = b.eventRecovery.store.NewOnceSequence(b.core.Sessions.BySlot[slot].IdentityScope(false),
				o.Sequence)
		}
	}

	// Each request to the HTTP bridge may have reached another node than the previous one, so its
	// receipt is not stored. The bridge cannot repeat a request without its invalid receipt, as a
	// client would, so that counts as missing.
	if b.core.Sessions.OfBridge.Has(slot) {
		if o.Has&codec.OptAfter == 0 || p.applyReceipt(b, o.After) != nil {
			p.lastSequence.AssumePredecessorsElsewhere(o.OnceNumber)
		}
		p.lastSequence.RecordOwnNumber(o.OnceNumber)
		return p.lastSequence, ""
	}

	if o.Has&codec.OptAfter == 0 {
		return p.lastSequence, ""
	}
	if p.continuedSequences[p.lastSequenceName] == nil && len(p.continuedSequences) >= maxContinuedSequences {
		return nil, "this session has reached the limit of 64 streams with options.x_after; use one stream per client"
	}
	if err := p.applyReceipt(b, o.After); err != nil {
		return nil, "options.x_after: " + err.Error() + "; publish without it"
	}

	if o.Has&codec.OptRepeat != 0 {
		p.lastSequence.RepeatFrom(o.OnceNumber)
	}

	if p.continuedSequences == nil {
		p.continuedSequences = map[string]*eventstore.OnceSequence{}
	}
	p.continuedSequences[p.lastSequenceName] = p.lastSequence
	return p.lastSequence, ""
}

// applyReceipt orders the next publications of p.lastSequence after those that a receipt covers.
func (p *publisherSequences) applyReceipt(b *Broker, receipt []byte) error {
	if err := b.eventRecovery.store.ContinueOnceSequence(b.core.Now, p.lastSequence, receipt); err != nil {
		return err
	}

	if clock := p.lastSequence.HistoryClock(); clock != 0 {
		if b.core.Config.KeyIsPublic {
			clock = min(clock, b.core.Config.Epoch*1e3+b.core.Now/1e3+maxUnverifiedClockLead.Microseconds())
		}
		b.core.NotifyTables(route.Op{Kind: route.OpAdvanceHistoryClock, HistoryClock: clock})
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
