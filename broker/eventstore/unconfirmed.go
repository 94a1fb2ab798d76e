package eventstore

import (
	"encoding/binary"
	"math"
	"slices"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// A node that is cut off still acknowledges publications. If their publisher then changes to the
// other side, its next publications would overtake them. So the new node tells the publisher which
// of its earlier nodes it cannot reach, and since when, and the publisher repeats what those have
// acknowledged since.

const (
	// crashConfirmationTime is how long a peer that has closed its link may take to refuse a new
	// connection. Its acknowledged events are then known to be on a replica.
	crashConfirmationTime = 250 * millisecond
	// repeatMargin covers the events that were still on their way to other nodes at the last
	// contact.
	repeatMargin = second
	// rejoinTime is how long the other links may take to reconnect once one has, because a link
	// waits up to 5 s between its dials.
	rejoinTime = 6 * second
	// maxRepeatAge is well below onceSequenceRetention, so subscribers still recognize a repeat.
	maxRepeatAge = 3 * minute
)

// PeerCheck finds out which of some nodes this one reaches now. The state of an idle link is up to
// three seconds old.
type PeerCheck struct {
	nodes    []uint64
	ticket   wire.ConfirmationSerial
	deadline int64
}

// CheckAllPeers begins a check of the peers that count as reachable.
func (s *Store) CheckAllPeers(now int64) PeerCheck {
	var nodes []uint64
	for _, o := range s.nodeList {
		if o.Up {
			nodes = append(nodes, o.ID)
		}
	}
	return s.checkPeers(now, nodes)
}

// CheckSourcesOf begins a check of the nodes of earlier publications.
func (s *Store) CheckSourcesOf(now int64, earlier []wire.OnceSequenceDependency) PeerCheck {
	var nodes []uint64
	for _, d := range earlier {
		nodes = append(nodes, d.Node)
	}
	return s.checkPeers(now, nodes)
}

func (s *Store) checkPeers(now int64, nodes []uint64) PeerCheck {
	var slots topics.NodeSet
	for _, id := range nodes {
		if o := s.nodesByID[id]; o != nil && o.canConfirmSync() {
			slots.Add(o.Slot)
		}
	}
	return PeerCheck{nodes: nodes, ticket: s.RequestSyncFrom(now, slots), deadline: now + SyncTimeout}
}

// CheckEndsAt returns when the check ends at the latest, or 0 if it has ended.
func (s *Store) CheckEndsAt(now int64, c *PeerCheck) (at int64) {
	for _, id := range c.nodes {
		switch o := s.nodesByID[id]; {
		case o == nil || o.Ended || o == s.nodeList[0]:
		case !o.Up:
			at = max(at, o.DownSince+crashConfirmationTime)
		case !o.hasConfirmedSync(c.ticket):
			at = c.deadline
		}
	}

	at = min(at, c.deadline)
	if at <= now {
		return 0
	}
	return at
}

// Unconfirmed describes publications that the nodes on this side of a partition may lack: those of
// a sequence up to the number UpTo that were acknowledged within the last Age nanoseconds.
type Unconfirmed struct {
	UpTo uint64
	Age  int64
}

// EarlierSources returns the sources that a receipt of the sequence names.
func (s *Store) EarlierSources(now int64, scope string, name, receipt []byte) ([]wire.OnceSequenceDependency, error) {
	x := s.NewOnceSequence(scope, name)
	err := s.ContinueOnceSequence(now, x, receipt)
	return x.dependencies, err
}

// UnconfirmedOf returns what a publisher has to repeat of its earlier publications. A node that is
// unknown belongs to a cluster that has restarted, whose subscribers could not recognize repeats.
func (s *Store) UnconfirmedOf(now int64, earlier []wire.OnceSequenceDependency) (all []Unconfirmed) {
	for _, d := range earlier {
		o := s.nodesByID[d.Node]
		if o == nil || d.N == 0 || !o.mayHaveOnlyCopies(now) {
			continue
		}

		contactAt := o.ContactAt
		if contactAt == 0 {
			contactAt = o.DownSince - statusLease
		}
		all = append(all, Unconfirmed{UpTo: d.N - 1, Age: min(now-contactAt+repeatMargin, maxRepeatAge)})
	}
	return all
}

// mayHaveOnlyCopies reports whether the nodes on this side may lack events that n has acknowledged.
// A node that has just returned may not have reached all of them yet, and may be cut off again.
func (n *Node) mayHaveOnlyCopies(now int64) bool {
	if n.Up {
		return n.isRejoiningAt(now)
	}

	hasKnownEnd := n.Left || (n.Ended && n.Witnessed)
	return !hasKnownEnd || n.isRejoiningAt(n.DownSince)
}

func (n *Node) isCutOff() bool { return !n.Up && !n.Ended }

func (n *Node) isRejoiningAt(at int64) bool { return n.ReturnedAt != 0 && at-n.ReturnedAt < rejoinTime }

// originalSources holds the dependencies of a sequence from before OnceSequence.RepeatFrom.
type originalSources struct {
	dependencies      []wire.OnceSequenceDependency
	highestDroppedSeq uint64
}

// find returns the source that has accepted the publication n. It returns zero if several may have.
func (s *originalSources) find(n uint64) (found wire.OnceSequenceDependency) {
	if s == nil || n <= s.highestDroppedSeq {
		return found
	}

	for _, d := range s.dependencies {
		switch {
		case d.N < n:
		case found.N != 0:
			return wire.OnceSequenceDependency{}
		default:
			found = d
		}
	}
	return found
}

// RepeatFrom records that the publisher sends its publications from the n-th on again, so that no
// subscriber waits for their originals.
func (s *OnceSequence) RepeatFrom(n uint64) {
	s.originals = &originalSources{slices.Clone(s.dependencies), s.highestDroppedDependencySeq}

	s.highestDroppedDependencySeq = min(s.highestDroppedDependencySeq, n)
	for i := range s.dependencies {
		d := &s.dependencies[i]
		d.N = min(d.N, n) // the wire.OnceSequencePosition.N of publication n-1
	}
	s.dependencies = slices.DeleteFunc(s.dependencies, func(d wire.OnceSequenceDependency) bool { return d.N == 0 })
}

// MarkRepeat adds the milliseconds since its original to a repeated publication. They travel as a
// last dependency whose N is 0, which orders nothing. That dependency names the source of the
// original, if it is known. o is valid until the next call for any sequence.
func (s *OnceSequence) MarkRepeat(o *wire.OnceSequencePosition, millis uint64) {
	after := o.After
	if len(after) == wire.MaxOnceSequenceDependencies {
		o.Older = max(o.Older, after[0].N)
		after = after[1:]
	}
	after = append(s.store.repeatDependencies[:0], after...)

	// RepeatFrom removes the dependency that has the original's number if a sequence is repeated
	// from its beginning.
	original := s.originals.find(o.N)
	if original.N != 0 && len(after) == 0 {
		after = append(after, wire.OnceSequenceDependency{Source: original.Source, Number: original.Number})
	}

	o.After = append(after, wire.OnceSequenceDependency{Source: original.Source, Number: millis})
}

// originalAgeOf returns the milliseconds that MarkRepeat has added, or 0.
func originalAgeOf(o *wire.OnceSequencePosition) uint32 {
	if o.IsRepeat() {
		return uint32(min(o.After[len(o.After)-1].Number, math.MaxUint32))
	}
	return 0
}

// RepeatsEventBefore reports whether the publication repeats one from before the given time.
func (a Arrival) RepeatsEventBefore(now, at int64) bool {
	return a.originalAgeMillis != 0 && now-int64(a.originalAgeMillis)*millisecond < at
}

// SignSession returns a token that proves to any node that its holder has had the session.
func (s *Store) SignSession(realm string, session uint64) []byte {
	node := s.ownLog.source.Node
	body := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, node), session)
	body = append(body, s.signAsNode(node, purposeSessionToken, realm, body)...)
	return s.signer.encodeToken(purposeSessionToken, realm, body)
}

// VerifySession returns the session of a token from SignSession. ok is false if the token is
// invalid, or its node is unknown.
func (s *Store) VerifySession(realm string, token []byte) (session uint64, ok bool) {
	const signedBytes = 16
	body, ok := s.signer.decodeToken(purposeSessionToken, realm, token)
	if !ok || len(body) < signedBytes {
		return 0, false
	}

	node := binary.BigEndian.Uint64(body)
	_, ok = s.verifyNodeSignature(node, purposeSessionToken, realm, body[:signedBytes], body[signedBytes:])
	return binary.BigEndian.Uint64(body[8:]), ok
}
