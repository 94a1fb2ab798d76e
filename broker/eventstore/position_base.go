package eventstore

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"hash"
	"maps"
	"slices"
)

// Most of a large position is subscription ids and publisher sequences, and few of them change from
// one position to the next. A client with the feature x_position_parts gets those once, as a base:
//
//	position    base "." token
//	base        lists, and then "~" amendment for each change of the subscriptions
//	lists       the subscription ids and the sequences
//	amendment   the ids of the added subscriptions, and those of the removed ones
//
// A text that begins with "." or "~" replaces only the client's "." and token. Its size thus depends
// on neither the subscriptions nor the idle sequences. The token lists the sequences that have
// changed since the base. A resumed reader continues the base, so a change of nodes repeats nothing
// either.
//
// The token has a digest of the whole base. A client can therefore neither add a subscription, nor
// omit the amendment that has ended one.

const (
	tokenSeparator     = '.'
	amendmentSeparator = '~'

	// minEntriesInBase is the number of subscriptions and sequences from which a position has a
	// base. It is also the least number of outdated entries that justify a new one.
	minEntriesInBase = 16
	// maxOutdatedEntries keeps the largest base within MaxPositionBytes.
	maxOutdatedEntries = 1 << 14

	baseDigestBytes = 16
)

// positionBase describes the base that the client has.
type positionBase struct {
	hash     hash.Hash // of the text so far
	digest   [sha256.Size]byte
	issuedAt int64 // the time to which the ages in the lists refer

	entryCount        int // the ids and sequences in the text
	sequencesInTokens int // the sequences in all tokens of this reader and base
	// changedIDs holds the subscriptions that have started or ended since the last position.
	changedIDs []uint64
}

// extend records that the text of the base has grown.
func (b *positionBase) extend(text []byte) {
	b.hash.Write(text)
	b.hash.Sum(b.digest[:0])
}

// isWorthKeeping reports whether the base still costs less than a new one with entryCount entries.
// Both limits are proportional to that cost, so new bases multiply the traffic only by a constant.
func (b *positionBase) isWorthKeeping(entryCount, slack int) bool {
	outdatedCount := b.entryCount + len(b.changedIDs) - entryCount
	return outdatedCount < min(entryCount+slack, maxOutdatedEntries) && b.sequencesInTokens < entryCount
}

// recordSubscriptionChange notes for the next position that a subscription has started or ended.
func (r *SessionReader) recordSubscriptionChange(id uint64) {
	if r.base != nil {
		r.base.changedIDs = append(r.base.changedIDs, id)
	}
}

// updateBase decides which base the next position has, if any. It returns the text that the client
// lacks: nothing, an amendment, or new lists.
func (r *SessionReader) updateBase() []byte {
	s := r.store
	if cap(s.positionText) > maxPageBytes {
		s.positionText = nil
	}
	text := s.positionText[:0]

	sequenceCount, maxRanges := r.sequencesForPosition()
	entryCount := r.startedSubscriptionCount() + sequenceCount
	minEntries := cmp.Or(s.config.StepLimit, minEntriesInBase)
	if !r.acceptsParts || r.startedSubscriptionCount() == 0 || entryCount < minEntries {
		r.base = nil
		return text
	}

	if b := r.base; b != nil {
		b.sequencesInTokens += r.onceSequences.changedCount()
		if b.isWorthKeeping(entryCount, minEntries) {
			return r.amendBase(text)
		}
	} else {
		r.base = &positionBase{hash: sha256.New()}
	}

	e := &s.encoder
	e.buf = e.buf[:0]
	r.appendSubscriptionIDs(e)
	r.appendSequences(e, sequenceCount, maxRanges)
	r.onceSequences.markUnchanged()
	text = base64.RawURLEncoding.AppendEncode(text, e.buf)

	r.base.hash.Reset()
	*r.base = positionBase{hash: r.base.hash, issuedAt: s.now, entryCount: entryCount}
	r.base.extend(text)
	return text
}

// amendBase appends an amendment to the empty text, if a subscription has started or ended.
func (r *SessionReader) amendBase(text []byte) []byte {
	b := r.base
	if len(b.changedIDs) == 0 {
		return text
	}

	var added, removed []uint64
	for _, id := range b.changedIDs {
		if r.HasSubscription(id) && !r.IsEarly(id) {
			added = append(added, id)
		} else {
			removed = append(removed, id)
		}
	}

	e := &r.store.encoder
	e.buf = e.buf[:0]
	e.writeIDs(added)
	e.writeIDs(removed)
	text = base64.RawURLEncoding.AppendEncode(append(text, amendmentSeparator), e.buf)

	b.extend(text)
	b.entryCount += len(b.changedIDs)
	b.changedIDs = nil
	return text
}

func (e *messageEncoder) writeBaseReference(b *positionBase, now int64) {
	e.buf = append(e.buf, b.digest[:baseDigestBytes]...)
	e.writeAge(b.issuedAt, now)
}

// readBase reads a token's reference to a base, and takes the subscriptions from the text of that
// base. It returns the sequences of the base.
func (p *Position) readBase(d *messageDecoder, text []byte, now int64) []sequenceEntry {
	digest := d.readNBytes(baseDigestBytes)
	p.base = &positionBase{hash: sha256.New(), issuedAt: d.readTime(now)}
	p.base.extend(text)
	if !bytes.Equal(digest, p.base.digest[:baseDigestBytes]) {
		d.markFailed()
		return nil
	}

	var sequences []sequenceEntry
	ids := map[uint64]bool{}
	isAmendment := false
	for part := range bytes.SplitSeq(text, []byte{amendmentSeparator}) {
		body, err := base64.RawURLEncoding.AppendDecode(nil, part)
		fields := messageDecoder{unread: body}
		added := fields.readIDs()
		var removed []uint64
		if isAmendment {
			removed = fields.readIDs()
		} else {
			sequences = fields.readSequences(p.base.issuedAt)
		}
		if err != nil || fields.hasFailed || len(fields.unread) > 0 {
			d.markFailed()
			return nil
		}

		for _, id := range added {
			ids[id] = true
		}
		for _, id := range removed {
			delete(ids, id)
		}
		p.base.entryCount += len(added) + len(removed)
		isAmendment = true
	}

	p.base.entryCount += len(sequences)
	p.subscriptionIDs = slices.Sorted(maps.Keys(ids))
	return sequences
}

// addSequencesOfBase appends the sequences that the token does not replace. Those that the previous
// reader has forgotten are the oldest, so they exceed the limit or expire again.
func (p *Position) addSequencesOfBase(sequences []sequenceEntry) {
	isInToken := make(map[uint64]bool, len(p.onceSequences))
	for _, x := range p.onceSequences {
		isInToken[x.id] = true
	}

	p.onceSequences = slices.Grow(p.onceSequences, len(sequences))
	for _, x := range sequences {
		if !isInToken[x.id] && len(p.onceSequences) < maxSequencesPerReader {
			p.onceSequences = append(p.onceSequences, x)
			p.baseSequenceCount++
		}
	}
}

// continueBase lets a reader that has restored a position build on its base.
func (r *SessionReader) continueBase(p *Position) {
	r.base = p.base
	r.onceSequences.unchangedEnd = p.baseSequenceCount
	for _, id := range p.subscriptionIDs {
		if !r.HasSubscription(id) {
			r.recordSubscriptionChange(id)
		}
	}
}
