package tables

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Two kinds of retained event can arrive long after the moment that they describe: a testament, and
// a repeat (a client's retry of an x_once publication). With the current clock they would overwrite
// newer events.
//
// Such an event is instead sorted directly after an existing one. It takes that event's clock and
// extends its node name, which only breaks ties:
//
//	node name | 0x00 | own time, 16 hex digits | name of the node that ordered it | lifetime (retention_expiry.go), if any
//
// The late event then replaces the existing one and is replaced by every later one, including those
// that this node has not received yet. The order is still that of topics.RetainedEvent.Newer, so
// nodes of all versions converge.

const (
	tieBreakSuffixSeparator = "\x00"
	tieBreakSuffixHexDigits = 16
	// maxRecentPublications is how many publication ids of retained events a node remembers, in
	// about 4 MB.
	maxRecentPublications = 1 << 16
)

// sortDirectlyAfter sets the clock and node name of element x so that x sorts directly after event
// e. The parameter at is the hybrid clock value at which x was really published.
func (ret *Retention) sortDirectlyAfter(x *wire.Element, e *topics.RetainedEvent, at uint64, l retainedLifetime) {
	if hasTieBreakSuffix(e) {
		at = max(at, actualPublishClock(e)+1)
	}

	baseNodeName, _, _ := strings.Cut(e.Node, tieBreakSuffixSeparator)
	name := fmt.Sprintf("%s%s%0*x%s",
		baseNodeName, tieBreakSuffixSeparator, tieBreakSuffixHexDigits, at, ret.config.NodeName)
	x.HybridClock = e.Clock
	x.PublisherNodeName = l.appendTo(name)
}

func hasTieBreakSuffix(e *topics.RetainedEvent) bool {
	return strings.Contains(e.Node, tieBreakSuffixSeparator)
}

// actualPublishClock returns the hybrid clock value at which an event was really published. That
// differs from e.Clock if sortDirectlyAfter has given the event the clock of another event.
func actualPublishClock(e *topics.RetainedEvent) uint64 {
	if _, rank, _ := strings.Cut(e.Node, tieBreakSuffixSeparator); len(rank) >= tieBreakSuffixHexDigits {
		if at, err := strconv.ParseUint(rank[:tieBreakSuffixHexDigits], 16, 64); err == nil {
			return at
		}
	}
	return e.Clock
}

// RetainTestament retains a testament unless its topic has a newer retained event. lastAliveAt is
// the last time at which the testament's session is believed to have been alive, on the clock of
// SetTime, or 0 if unknown. The parameter clock must be later than every hybrid clock value that
// this node has seen.
func (ret *Retention) RetainTestament(
	d *Directory,
	element string,
	lastAliveAt int64,
	clock uint64,
	out []Effect,
) []Effect {
	testament, _ := wire.ParseElement(element)
	x := wire.Element{Realm: testament.Realm, Frame: testament.Frame}
	r, e := ret.parseLocalEvent(&x)
	if e == nil {
		return out
	}

	isOlderThanTestament := func(old *topics.RetainedEvent) bool {
		if old.Publisher == testament.Session || actualPublishClock(old) < testament.TestamentSortKey {
			return true
		}
		// A dead session can look alive until its connection is closed, so the arrival time alone
		// does not prove that the event is older. If the event's publisher has its own testament
		// for the topic, the publisher is assumed to be the same client after a reconnect, and its
		// event counts as newer.
		return ret.entries[old].arrivedAt <= lastAliveAt && !d.hasTestamentToRetain(old.Publisher, old.Topic)
	}
	if old := r.Retained().Get(e.Topic, &e.Filter); old != nil && (old.ID == e.ID || !isOlderThanTestament(old)) {
		return out
	}

	precedingEvent := &topics.RetainedEvent{Clock: 1}
	for old := range r.Retained().Of(e.Topic).LatestFirst {
		if isOlderThanTestament(old) {
			precedingEvent = old
			break
		}
	}

	ret.sortDirectlyAfter(&x, precedingEvent, clock, ret.newLifetime(r, 0, clock))
	return ret.storeLocalEvent(r, &x, e, lastAliveAt, out)
}

// MergeRemoteEvent is RemoteAdd, together with the repairs that a partition requires when a
// testament replaces an event or is replaced:
//
//   - If the testament's session is still open on this node, other nodes have wrongly declared this
//     node gone. The event that the testament would replace is then sorted after the testament, and
//     TxPrematureTestament gives the pending testament a new publication id.
//   - If the event may not have been published to this node, TxRetainedMissed makes the workers
//     check their subscribers.
func (ret *Retention) MergeRemoteEvent(
	d *Directory,
	node route.NodeSlot,
	element string,
	out []Effect,
) ([]Effect, uint64, error) {
	return ret.mergeWithRepairs(d, node, element, d.sessionsByNode[node].isSyncing, out)
}

// mergeWithRepairs implements MergeRemoteEvent. catchingUp is true if the event comes from a copy
// of a whole table, as after a partition, so that this node may have missed its publication.
func (ret *Retention) mergeWithRepairs(
	d *Directory,
	node route.NodeSlot,
	element string,
	catchingUp bool,
	out []Effect,
) ([]Effect, uint64, error) {
	x, err := wire.ParseElement(element)
	// Nearly all events take this path, without being decoded twice. One that this node holds has
	// had its repairs. Outside a catch-up, an event without a suffix is published live, and is
	// neither a late testament nor a restored event.
	if err != nil || ret.Holds(element) ||
		(!catchingUp && !strings.Contains(x.PublisherNodeName, tieBreakSuffixSeparator)) {
		return ret.RemoteAdd(node, element, out)
	}

	e, err := decodeRetainedEvent(&x)
	r := ret.existingRealm(x.Realm)
	if err != nil || r == nil {
		return ret.RemoteAdd(node, element, out)
	}

	// The merge may remove the topic's current event and its entry, which the repairs need.
	old := r.Retained().Get(e.Topic, &e.Filter)
	oldEntry := ret.entries[old]
	out, clock, err := ret.RemoteAdd(node, element, out)

	// Subscribers may have received the testament's publication id, even if a newer event has won
	// here. With the same id, the real testament would be taken for a duplicate.
	if d.OwnTestament(wamp.UnsafeBytes(e.Body)) != "" {
		out = append(out, Effect{Kind: TxPrematureTestament, Session: e.Publisher, ID: e.ID})
	}

	switch {
	// The event has lost against a newer one, deletes the topic's event, or repeats it. No
	// subscriber lacks a value.
	case !ret.Holds(element) || e.Void || (old != nil && old.ID == e.ID):
		return out, clock, err

	// The testament of a session that is still open has replaced an ordinary event. Merges only
	// move forward, so that event is stored again, sorted directly after the testament, where any
	// later event still replaces it.
	case old != nil && !old.Void && !isTestament(old) && isTestament(e) && d.awaitsTestament(r, e):
		restored := wire.Element{Realm: r.Name, Frame: old.Body}
		ret.sortDirectlyAfter(&restored, e, actualPublishClock(old), lifetimeOf(old))
		out = ret.storeLocalEvent(r, &restored, old, oldEntry.arrivedAt, out)

	// The nodes on the other side of a partition have published the testament only to their own
	// subscribers. And an event that replaces a testament here was either missed in the same way,
	// or restored as above, which publishes nothing.
	case isTestament(e) && catchingUp, !isTestament(e) && old != nil && isTestament(old):
		out = append(out, Effect{Kind: TxRetainedMissed, Realm: r.Name, Topic: e.Topic})
	}
	return out, clock, err
}

// awaitsTestament reports whether e's publisher is a session of this node that still has a retained
// testament for e's topic.
func (d *Directory) awaitsTestament(r *route.Realm, e *topics.RetainedEvent) bool {
	_, node, open := d.Who(r.Name, e.Publisher)
	return open && node == 0 && d.hasTestamentToRetain(e.Publisher, e.Topic)
}

// recentPublicationTimes records the earliest known time of each recent retained publication, so
// that a retry of the same publication can be recognized.
type recentPublicationTimes struct {
	firstSeenClock map[publicationHash]uint64
	// the keys in insertion order; once the ring is full, the oldest is at oldestRingIndex
	keyRingBuffer   []publicationHash
	oldestRingIndex int
}

// publicationHash is a hash of a publication's id, realm and topic. Equal ids thus
// cannot make an event of another topic or realm look like a retry.
type publicationHash [12]byte

func publicationHashOf(e *topics.RetainedEvent) publicationHash {
	_, _, realm, _, _ := wire.ParseDestination(wamp.UnsafeBytes(e.Body))
	var scratch [128]byte
	b := append(binary.BigEndian.AppendUint64(scratch[:0], e.ID), realm...)
	sum := sha256.Sum256(append(append(b, 0), e.Topic...))
	return publicationHash(sum[:])
}

// recordPublication records e's time, unless an earlier time is known for its publication.
// Testaments are left out, because every node that publishes one uses the same id.
func (r *recentPublicationTimes) recordPublication(e *topics.RetainedEvent) {
	if isTestament(e) {
		return
	}
	if r.firstSeenClock == nil {
		r.firstSeenClock = map[publicationHash]uint64{}
	}

	at := actualPublishClock(e)
	key := publicationHashOf(e)
	switch first, known := r.firstSeenClock[key]; {
	case known:
		at = min(at, first)
	case len(r.keyRingBuffer) < maxRecentPublications:
		r.keyRingBuffer = append(r.keyRingBuffer, key)
	default:
		delete(r.firstSeenClock, r.keyRingBuffer[r.oldestRingIndex])
		r.keyRingBuffer[r.oldestRingIndex] = key
		r.oldestRingIndex = (r.oldestRingIndex + 1) % maxRecentPublications
	}
	r.firstSeenClock[key] = at
}

func isTestament(e *topics.RetainedEvent) bool { return wire.IsTestament(e.Body) }

// firstPublicationTime returns the earliest known time of e's publication.
func (ret *Retention) firstPublicationTime(r *route.Realm, e *topics.RetainedEvent) (at uint64, known bool) {
	if at, known := ret.recentPublications.firstSeenClock[publicationHashOf(e)]; known {
		return at, true
	}
	if old := r.Retained().Get(e.Topic, &e.Filter); old != nil && old.ID == e.ID {
		return actualPublishClock(old), true
	}
	return 0, false
}

// retainRepeatedPublication handles a local publication that repeats an earlier one with the same
// id. The repeat is ignored unless the original is still retained. In that case the repeat replaces
// the original, so that the event belongs to the publisher's new session and the old session's
// testament does not replace it.
func (ret *Retention) retainRepeatedPublication(
	r *route.Realm,
	x *wire.Element,
	e *topics.RetainedEvent,
	out []Effect,
) []Effect {
	old := r.Retained().Get(e.Topic, &e.Filter)
	if old == nil || old.ID != e.ID || old.Publisher == e.Publisher || isExpiryTombstone(old) {
		return out
	}
	ret.sortDirectlyAfter(x, old, e.Clock, lifetimeOf(old))
	return ret.storeLocalEvent(r, x, e, ret.now, out)
}

// reorderEventsAfterRepeat handles a repeated publication that another node has retained as new,
// because that node never saw the original. The repeat must not replace the events published since
// the original, so this node stores those events again with a sort order after the repeat. An event
// that was reordered in this way never triggers reorderEventsAfterRepeat, so nodes cannot loop.
func (ret *Retention) reorderEventsAfterRepeat(r *route.Realm, e *topics.RetainedEvent, out []Effect) []Effect {
	originalTime, known := ret.firstPublicationTime(r, e)
	if !known || originalTime >= e.Clock || hasTieBreakSuffix(e) || isTestament(e) {
		return out
	}

	var later []*retainedEntry // collected first, because storing a Clear tombstone again removes events from the list
	for old := range r.Retained().Of(e.Topic).OldestFirst {
		if at, _ := ret.firstPublicationTime(r, old); old.ID != e.ID && at > originalTime && e.Newer(old) {
			later = append(later, ret.entries[old])
		}
	}

	precedingEvent := e
	for _, k := range later {
		at, _ := ret.firstPublicationTime(r, k.event)
		x := wire.Element{Realm: r.Name, Frame: k.event.Body}
		ret.sortDirectlyAfter(&x, precedingEvent, at, lifetimeOf(k.event))
		if isExpiryTombstone(k.event) {
			x.PublisherNodeName += tieBreakSuffixSeparator
		}
		precedingEvent, _ = decodeRetainedEvent(&x) // a fresh copy, because workers may be reading the event
		out = ret.storeLocalEvent(r, &x, precedingEvent, k.arrivedAt, out)
	}
	return out
}
