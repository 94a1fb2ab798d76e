package eventstore

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"kleeblatt/internal/route/wire"
)

// ErrInvalidReceipt is returned for a receipt (the signed acknowledgement of an x_once publication)
// that this cluster has not issued for this sequence.
var ErrInvalidReceipt = errors.New("the receipt is corrupt, or was not issued by this cluster for this stream and user")

// OnceSequence is a publisher's sequence during one session.
type OnceSequence struct {
	store          *Store
	receiptScope   string // the value that binds the sequence's receipts to its name, realm and user
	sequenceID     uint64
	idGenerator    sequenceIDGenerator
	currentIDBlock uint64 // the block (see sequenceIDGenerator.idBlockOf) of the latest hashed publication id
	blockFirstID   uint64 // the lowest id of currentIDBlock; 0 before the first id
	// dependencies are the sequence's earlier publications through other workers, which subscribers
	// must get first.
	dependencies []wire.OnceSequenceDependency
	// highestDroppedDependencySeq is the highest sequence number among the entries that were
	// removed from dependencies.
	highestDroppedDependencySeq uint64
	dependenciesSetAt           int64 // when dependencies was set
	historyClock                int64
	highestOwnNumber            uint64           // see RecordOwnNumber
	originals                   *originalSources // nil unless the publisher repeats in this session
}

// HistoryClock returns the clock of the per-topic histories from the sequence's receipts, or 0 if
// none had one.
func (s *OnceSequence) HistoryClock() int64 { return s.historyClock }

// NewOnceSequence returns the publisher sequence with the given name. scope identifies the realm
// and the user, so equal names of different users are different sequences.
func (s *Store) NewOnceSequence(scope string, name []byte) *OnceSequence {
	digest := s.signer.sign(purposeSequenceName, scope, name)
	id := binary.BigEndian.Uint64(digest)
	return &OnceSequence{
		store:        s,
		receiptScope: string(digest[16:]),
		sequenceID:   id,
		idGenerator:  s.idGeneratorOf(id),
	}
}

// ContinueOnceSequence orders the next publications of the publisher sequence x after those that a
// receipt (a signed acknowledgement that the publisher has received earlier) covers.
func (s *Store) ContinueOnceSequence(now int64, x *OnceSequence, receipt []byte) error {
	body, ok := s.signer.decodeToken(purposeReceiptToken, x.receiptScope, receipt)
	d := messageDecoder{unread: body, hasFailed: !ok}
	highestDropped := d.readUint()

	var after []wire.OnceSequenceDependency
	for range d.readUintUpTo(wire.MaxOnceSequenceDependencies + 1) {
		after = append(after,
			wire.OnceSequenceDependency{Source: d.readSource(), Number: d.readUint(), N: d.readUint()})
	}

	signed := body[:len(body)-len(d.unread)]
	proof := d.readBytes()
	var historyClock uint64
	if len(d.unread) > 0 {
		historyClock = d.readUint()
	}

	if d.hasFailed || historyClock > math.MaxInt64 || len(after) == 0 {
		return ErrInvalidReceipt
	}

	// Verify the issuing node's signature, because a forged dependency would make subscribers wait
	// for a publication that never comes.
	known, valid := s.verifyNodeSignature(after[len(after)-1].Node, purposeReceiptProof, x.receiptScope, signed, proof)
	if known && !valid {
		return ErrInvalidReceipt
	}

	x.historyClock = max(x.historyClock, int64(historyClock))
	x.highestDroppedDependencySeq = highestDropped
	x.dependenciesSetAt = now

	x.dependencies = slices.DeleteFunc(after, func(d wire.OnceSequenceDependency) bool {
		return d.Source == s.ownLog.source
	})
	if known {
		x.dropDependencies(len(x.dependencies) - wire.MaxOnceSequenceDependencies)
	} else {
		x.dropDependencies(len(x.dependencies))
	}
	return nil
}

// AssumePredecessorsElsewhere prepares the n-th publication of a publisher that can change its
// source without a receipt. The numbers that this session has not seen may then be in any source.
// Subscribers would otherwise discard them as retries, without a notice, if they arrived after n.
func (s *OnceSequence) AssumePredecessorsElsewhere(n uint64) {
	if n > s.highestOwnNumber+1 {
		s.dropDependencies(len(s.dependencies))
		s.highestDroppedDependencySeq = n // the wire.OnceSequencePosition.N of publication n-1
	}
}

// RecordOwnNumber records that this session publishes the n-th publication.
func (s *OnceSequence) RecordOwnNumber(n uint64) { s.highestOwnNumber = max(s.highestOwnNumber, n) }

// dropDependencies drops the n oldest entries of s.dependencies. Only the highest sequence number
// among them is remembered, in highestDroppedDependencySeq.
func (s *OnceSequence) dropDependencies(n int) {
	for ; n > 0; n-- {
		s.highestDroppedDependencySeq = max(s.highestDroppedDependencySeq, s.dependencies[0].N)
		s.dependencies = s.dependencies[1:]
	}
}

// AssignPublicationID makes f the n-th publication of the publisher sequence. The publication id
// depends only on the sequence and n, so a retry gets the same id.
func (s *OnceSequence) AssignPublicationID(now int64, f *wire.Frame, n uint64) {
	// The dependencies are so old that no replay buffer still has their events.
	if now-s.dependenciesSetAt > onceSequenceRetention {
		s.dropDependencies(len(s.dependencies))
	}

	f.Flags |= wire.FlagOnceSequence
	f.ID = s.publicationID(n)
	f.Once = wire.OnceSequencePosition{
		Sequence: s.sequenceID,
		N:        n + 1,
		After:    s.dependencies,
		Older:    s.highestDroppedDependencySeq,
	}
}

// publicationID returns the id of the sequence's n-th publication.
func (s *OnceSequence) publicationID(n uint64) uint64 {
	if block := s.idGenerator.idBlockOf(n + 1); s.blockFirstID == 0 || block != s.currentIDBlock {
		s.currentIDBlock = block
		s.blockFirstID = s.idGenerator.firstIDOfBlock(block)
	}
	return s.idGenerator.publicationID(s.blockFirstID, n+1)
}

// SignReceipt returns the receipt (a signed acknowledgement) for the n-th publication of the x_once
// sequence x. The parameter number is the publication number that this worker has assigned to it.
// historyClock is the clock that orders the events of per-topic histories, or 0. The result is
// valid until the next call of a Store method.
func (s *Store) SignReceipt(x *OnceSequence, n, number uint64, historyClock int64) []byte {
	e := &s.encoder
	e.buf = e.buf[:0]

	e.writeUint(x.highestDroppedDependencySeq)
	e.writeCount(len(x.dependencies) + 1)
	for _, d := range x.dependencies {
		e.writeDependency(d)
	}
	e.writeDependency(wire.OnceSequenceDependency{Source: s.ownLog.source, Number: number, N: n + 1})
	e.writeBytes(s.signAsNode(s.ownLog.source.Node, purposeReceiptProof, x.receiptScope, e.buf))

	historyClock = max(historyClock, x.historyClock)
	if historyClock > 0 {
		e.writeUint(uint64(historyClock))
	}

	return s.signer.encodeToken(purposeReceiptToken, x.receiptScope, e.buf)
}

func (e *messageEncoder) writeDependency(d wire.OnceSequenceDependency) {
	e.writeSource(d.Source)
	e.writeUint(d.Number)
	e.writeUint(d.N)
}
