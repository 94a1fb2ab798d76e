package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// batchOptions are the options that the publications of a batch may have.
const batchOptions = codec.OptAcknowledge | codec.OptOnce | codec.OptExcludeMe

// publishBatch tracks consecutive publications to one topic with no other input in between, such as
// those that arrive in one socket read from a busy publisher. The worker's state cannot have
// changed since the first publication. If the routing snapshot is also the same, the authorization
// and the matches of the first publication apply to the others, and usually its receivers too.
type publishBatch struct {
	isOpen             bool // the latest input was a publication that others may follow
	wasOpenBeforeInput bool // the value of isOpen before the current input
	reuse              receiverReuse

	slot     uint32 // the publisher's slot, or session.NoSlot for frames from other workers
	realm    *route.Realm
	snapshot *route.Snapshot
	topic    []byte
	matches  *topicMatches

	// The publications of a local publisher agree in these options, and frames in their flags.
	options                codec.Opt
	acknowledge, excludeMe bool
	sequence               *eventstore.OnceSequence // may be nil
	frameFlags             uint16
}

// receiverReuse states whether the next publication of a batch has the receivers of the last one
// (fanoutState.receiverGroups).
type receiverReuse uint8

const (
	reuseNever receiverReuse = iota
	reuseInRun               // only if eventstore.Store.TryContinueRun accepts it
	reuseAlways
)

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

// setOptions records the options of a local publisher's first publication.
func (b *publishBatch) setOptions(o *codec.Options, sequence *eventstore.OnceSequence) {
	b.options = o.Has
	b.acknowledge = o.Acknowledge
	b.excludeMe = o.ExcludeMe
	b.sequence = sequence
}

// tryContinue reports whether a publication with the batch's options belongs to it: it has the same
// publisher and topic, and the routing table is unchanged. If so, the batch stays open.
func (b *publishBatch) tryContinue(slot uint32, topic []byte) bool {
	b.isOpen = b.wasOpenBeforeInput && b.slot == slot && string(b.topic) == string(topic) &&
		b.realm.Cell.Load() == b.snapshot
	return b.isOpen
}

// tryContinueWithFrame is tryContinue for a publication from another worker.
func (b *publishBatch) tryContinueWithFrame(f *wire.Frame) bool {
	return b.wasOpenBeforeInput && f.Flags == b.frameFlags && f.Filter.Has == 0 && f.Kind == wire.Publish &&
		b.realm.Name == wamp.UnsafeString(f.Realm) && b.tryContinue(session.NoSlot, f.URI)
}

// optionsAllowBatch reports whether a publication with these options may begin a batch.
func (b *Broker) optionsAllowBatch(slot uint32, o *codec.Options) bool {
	// The relay and the bridge check the number of each publication of a sequence.
	checksNumbers := b.core.Sessions.BySlot[slot].AuthSource == route.AuthRelay || b.core.Sessions.OfBridge.Has(slot)
	return o.Has&^batchOptions == 0 && (o.Has&codec.OptOnce == 0 || !checksNumbers)
}

// hasBatchOptionValues reports whether options with the batch's keys also have its values.
func (b *Broker) hasBatchOptionValues(slot uint32, o *codec.Options) bool {
	batch := &b.fanout.batch
	if !batch.wasOpenBeforeInput || batch.slot != slot || o.Acknowledge != batch.acknowledge ||
		o.ExcludeMe != batch.excludeMe {
		return false
	}
	return batch.sequence == nil || (o.OnceNumber <= wamp.MaxID &&
		b.eventRecovery.onceSequencesBySlot.get(slot).lastSequenceName == string(o.Sequence))
}

// publishInBatch routes a later publication of the current publish batch. It differs from the first
// only in its id, its numbers and its payload.
func (b *Broker) publishInBatch(slot uint32, m *codec.Message) {
	batch := &b.fanout.batch
	f := &b.core.Scratch.RequestFrame
	f.URI = m.URI
	f.Payload = m.Payload
	if batch.sequence == nil {
		f.ID = b.core.RandomID()
	} else {
		batch.sequence.AssignPublicationID(b.core.Now, f, m.Options.OnceNumber)
	}

	s := &b.core.Sessions.BySlot[slot]
	s.TopicRunBytes += uint64(session.EventOverheadBytes + len(m.Payload.Raw))
	if s.PaceFlags&session.SendsBurstFlag != 0 {
		f.Flags &^= wire.FlagInBurst
		b.core.Pauses.Bursts.MarkPublication(slot, f)
	}

	f.Number = b.eventRecovery.store.NextPublicationNumber()
	tooLarge := batch.matches.isStored && b.attachSequenceNumber(f, batch.matches, batch.acknowledge)
	b.core.Stats.Published++

	if batch.reuse == reuseAlways || b.tryContinueRun(f, 0) {
		b.sendToReceiverGroups(f, batch.realm, batch.matches, true)
		b.chargePublisher(f, 0)
	} else {
		batch.reuse = b.deliverPublication(f, batch.realm, batch.matches, slot, 0)
	}

	if batch.matches.needsFrame(b.core.SelfWorkerSet) { // this check is inlined, and saves the call
		b.forwardPublication(f, batch.matches, slot)
	}
	if batch.acknowledge {
		b.acknowledgePublication(slot, m.Request, f, batch.matches, batch.sequence, tooLarge)
	}
}

// deliverFrameInBatch is deliverPublication for a later frame of the current batch.
func (b *Broker) deliverFrameInBatch(f *wire.Frame, node route.NodeSlot) {
	batch := &b.fanout.batch
	if batch.reuse == reuseAlways || b.tryContinueRun(f, node) {
		b.sendToReceiverGroups(f, batch.realm, batch.matches, false)
		b.chargePublisher(f, node)
	} else {
		batch.reuse = b.deliverPublication(f, batch.realm, batch.matches, session.NoSlot, node)
	}
}

// tryContinueRun records a publication as delivered to the receivers of the last one, if the event
// store agrees.
func (b *Broker) tryContinueRun(f *wire.Frame, node route.NodeSlot) bool {
	store := b.eventRecovery.store
	if b.fanout.batch.reuse == reuseNever || !store.TryContinueRun(b.core.Now, uint8(node), f) {
		return false
	}

	if f.Flags&wire.FlagOnceSequence != 0 {
		for i := range b.fanout.receiverGroups {
			if g := &b.fanout.receiverGroups[i]; g.hasOrdinary {
				store.Floors().RecordOrdinaryDelivery(b.core.Now, g.entry.ID, &f.Once)
			}
		}
	}
	return true
}

// BeforeInput must be called before each message and frame.
func (b *Broker) BeforeInput() { b.fanout.batch.onNextInput() }

// EndRun must be called before a message or frame that is not a publication is handled.
func (b *Broker) EndRun() { b.eventRecovery.store.EndRun() }

// EndBatch must be called before and after anything else that can change who gets a publication.
func (b *Broker) EndBatch() {
	b.fanout.batch.end()
	b.EndRun()
}

// ResetFanout reclaims the lists of receivers of the previous step.
func (b *Broker) ResetFanout() { b.fanout.receiverConnsBuffer = b.fanout.receiverConnsBuffer[:0] }
