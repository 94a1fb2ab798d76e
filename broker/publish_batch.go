package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// publishBatch tracks consecutive publications to one topic with no other input in between, such as
// those that arrive in one socket read from a busy publisher. The worker's state cannot have
// changed since the first publication. If the routing snapshot is also the same, the authorization
// and the receivers (fanoutState.receiverGroups) of the first publication apply to the others.
type publishBatch struct {
	isOpen             bool // the latest input was a publication that others may follow
	wasOpenBeforeInput bool // the value of isOpen before the current input

	slot     uint32 // the publisher's slot, or session.NoSlot for frames from other workers
	realm    *route.Realm
	snapshot *route.Snapshot
	topic    []byte
	matches  *topicMatches
}

// onNextInput closes the batch, and must be called before each message and frame is handled. If
// that message or frame turns out to be another publication of the batch, publishBatch.tryContinue
// reopens the batch.
func (b *publishBatch) onNextInput() {
	b.wasOpenBeforeInput = b.isOpen
	b.isOpen = false
}

// end closes the batch. It is called for every input that is neither a message nor a frame.
func (b *publishBatch) end() {
	b.wasOpenBeforeInput = false
	b.isOpen = false
}

// begin opens a batch with a publication that was just delivered.
func (b *publishBatch) begin(slot uint32, realm *route.Realm, x *realmCache, topic []byte, to *topicMatches) {
	b.isOpen = true
	b.slot = slot
	b.realm = realm
	b.snapshot = x.snapshot
	b.matches = to
	b.topic = append(b.topic[:0], topic...)
}

// tryContinue reports whether a publication without options belongs to the current batch: it has
// the same publisher and topic, and the routing table is unchanged. If so, the batch stays open.
func (b *publishBatch) tryContinue(slot uint32, topic []byte) bool {
	b.isOpen = b.wasOpenBeforeInput && b.slot == slot && string(b.topic) == string(topic) &&
		b.realm.Cell.Load() == b.snapshot
	return b.isOpen
}

// hasNoPublishOptions reports whether a PUBLISH has no options that the router evaluates or passes
// on.
func hasNoPublishOptions(m *codec.Message) bool { return m.Options.Has == 0 && m.Pass.N == 0 }

// needsNoSubscriberChecks reports whether all subscribers get a publication without individual
// checks.
func needsNoSubscriberChecks(f *wire.Frame) bool {
	return f.Filter.Has == 0 && f.Flags&(wire.FlagRetain|wire.FlagOnceSequence|wire.FlagRecordedInHistory) == 0 &&
		f.Kind != wire.PublishTestament
}

// publishInBatch routes a later publication of the current publish batch. It differs from the first
// only in its id, sequence number and payload.
func (b *Broker) publishInBatch(slot uint32, m *codec.Message) {
	f := &b.core.Scratch.RequestFrame
	f.URI = m.URI
	f.ID = b.core.RandomID()
	f.Number = b.eventRecovery.store.NextPublicationNumber()
	f.Payload = m.Payload

	b.core.Stats.Published++
	b.core.Sessions.BySlot[slot].TopicRunBytes += uint64(session.EventOverheadBytes + len(m.Payload.Raw))

	b.sendToReceiverGroups(f, b.fanout.batch.realm, b.fanout.batch.matches, true)
	if b.core.Pauses.PublisherLimit.IsActive() {
		b.core.Pauses.PublisherLimit.Charge(f, 0, b.fanout.receiverCount())
	}
	if to := b.fanout.batch.matches; to.needsFrame(b.core.SelfWorkerSet) { // this check is inlined, and saves the call
		b.forwardPublication(f, to, slot)
	}
}

// tryContinueWithFrame reports whether a publication from another worker continues the batch, and
// leaves the batch open if so.
func (b *publishBatch) tryContinueWithFrame(f *wire.Frame) bool {
	return b.wasOpenBeforeInput && needsNoSubscriberChecks(f) && b.realm.Name == wamp.UnsafeString(f.Realm) &&
		b.tryContinue(session.NoSlot, f.URI)
}

// BeforeInput must be called before each message and frame.
func (b *Broker) BeforeInput() { b.fanout.batch.onNextInput() }

// EndBatch must be called before and after anything else that can change who gets a publication.
func (b *Broker) EndBatch() { b.fanout.batch.end() }

// ResetFanout reclaims the lists of receivers of the previous step.
func (b *Broker) ResetFanout() { b.fanout.receiverConnsBuffer = b.fanout.receiverConnsBuffer[:0] }
