package resume

import (
	"math"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A node acknowledges a publication when the nodes that it reaches have it. The node of the client's
// next session may reach none of them, so the Publisher remembers its latest acknowledged
// publications, and repeats those that the new node reports as unconfirmed.

// Limits of the acknowledged publications that a Publisher remembers.
const (
	MaxRememberedCount = 16_384
	MaxRememberedBytes = 4 << 20
	// MaxRememberedAge is shorter than the time for which nodes recognize a duplicate.
	MaxRememberedAge = 3 * time.Minute
)

// A forgotten publication cannot be repeated, and subscribers would discard it if a later one
// overtook it. So the client publishes nothing on the larger side of a partition for as long as the
// nodes promise to deliver everything: 25 s, and 5 s for their links to reconnect.
const (
	// MaxStay is how long such a client postpones its move out of a minority.
	MaxStay = 30 * time.Second
	// noticeDelay is how long a node usually takes to report a partition.
	noticeDelay = 5 * time.Second
	// maxAwaitedOutage is the Unconfirmed.Within up to which a client that has changed nodes holds its
	// publications back. That time begins some seconds before the partition.
	maxAwaitedOutage = 33 * time.Second
	// RecheckInterval is the pause between its calls of kleeblatt.session.unconfirmed meanwhile.
	RecheckInterval = time.Second
)

// Unconfirmed stands for an earlier node of the publisher's sequence, which the new node cannot
// reach.
type Unconfirmed struct {
	LastOnceSeq uint64        // the highest sequence number that the earlier node has accepted
	Within      time.Duration // what it has acknowledged this recently may be missing on the new node
}

// ParseUnconfirmed decodes the RESULT of the call that [Publisher.CheckUnconfirmed] requests.
func ParseUnconfirmed(s wamp.Serializer, p codec.Payload) (nodes []Unconfirmed) {
	args, _ := codec.ReadPayload(s, p)
	for _, v := range listItemAs[[]any](args, 0) {
		pair, _ := v.([]any)
		millis := min(listItemAs[uint64](pair, 1), math.MaxInt32)
		nodes = append(nodes, Unconfirmed{listItemAs[uint64](pair, 0), time.Duration(millis) * time.Millisecond})
	}
	return nodes
}

// CheckUnconfirmed follows StartSession if the router announces x_repeat. If mustCall is true, the
// caller calls kleeblatt.session.unconfirmed with the name of the sequence and the receipt. Next then
// returns nothing until [Publisher.OnUnconfirmed].
func (p *Publisher[K]) CheckUnconfirmed(now time.Duration) (receipt string, mustCall bool) {
	p.routerSupportsRepeats = true
	p.remembered.prune(now)

	hasPublished := p.remembered.count > 0 || p.remembered.hasForgottenSince(now-maxAwaitedOutage)
	p.awaitingUnconfirmed = p.routerSupportsResume && hasPublished && p.latestReceipt != ""
	p.unconfirmedCalledAt = now
	return p.latestReceipt, p.awaitingUnconfirmed
}

// IsAwaitingUnconfirmed reports whether OnUnconfirmed may still add repeats to the queue.
func (p *Publisher[K]) IsAwaitingUnconfirmed() bool { return p.awaitingUnconfirmed }

// OnSearchStarted reports that the node is in a minority, and that the client looks for a better one.
// A change of the node's reach does not count as a new search.
func (p *Publisher[K]) OnSearchStarted(now time.Duration) { p.searchedAt = now }

// RemainingStay returns how long the client must postpone the move to a node that its search has
// found, or 0. maxStay is [MaxStay], except in tests.
func (p *Publisher[K]) RemainingStay(now, maxStay time.Duration) time.Duration {
	if !p.remembered.hasForgottenSince(p.searchedAt - noticeDelay) {
		return 0
	}
	return max(p.searchedAt+maxStay-now, 0)
}

// MustAwaitEarlierNode reports whether the result of the call concerns a forgotten publication that
// may still arrive. The caller then skips OnUnconfirmed, and starts over with CheckUnconfirmed after
// [RecheckInterval].
func (p *Publisher[K]) MustAwaitEarlierNode(nodes []Unconfirmed) bool {
	forgotten := &p.remembered.lastForgotten
	return forgotten.onceSeq != 0 && slices.ContainsFunc(nodes, func(node Unconfirmed) bool {
		// Without a sign of a partition, the machine has probably failed, and waiting would save nothing.
		isPartition := p.searchedAt != 0 && p.unconfirmedCalledAt-p.searchedAt <= node.Within
		return isPartition && node.Within < maxAwaitedOutage && p.mayBeMissing(forgotten, node)
	})
}

func (p *Publisher[K]) mayBeMissing(r *rememberedPublication[K], node Unconfirmed) bool {
	return r.onceSeq <= node.LastOnceSeq && p.unconfirmedCalledAt-r.acknowledgedAt <= node.Within
}

// LastOnceSeq returns the highest sequence number that a publication has got.
func (p *Publisher[K]) LastOnceSeq() uint64 { return p.lastOnceSeq }

// Repeatable yields the keys of the remembered publications, and of the unacknowledged ones.
func (p *Publisher[K]) Repeatable(yield func(K) bool) {
	for i := range p.remembered.count {
		if !yield(p.remembered.at(i).key) {
			return
		}
	}

	for i := range p.queue {
		if !yield(p.queue[i].key) {
			return
		}
	}
}

// OnUnconfirmed reports the result of the call, or nil after an ERROR. It moves the publications that
// may be missing, and all later ones, back into the queue, and returns their number. Each of them
// is then completed a second time, which the caller must not report to the application.
func (p *Publisher[K]) OnUnconfirmed(session uint64, nodes []Unconfirmed) (repeatCount int) {
	if session != p.sessionID || !p.awaitingUnconfirmed {
		return 0
	}
	p.awaitingUnconfirmed = false

	for i := range p.remembered.count {
		r := p.remembered.at(i)
		mayBeMissing := func(node Unconfirmed) bool { return p.mayBeMissing(r, node) }
		if slices.ContainsFunc(nodes, mayBeMissing) {
			repeats := p.remembered.takeFrom(i)
			p.requeue(repeats)
			return len(repeats)
		}
	}
	return 0
}

// requeue puts repeats ahead of the queued publications, except those with lower numbers.
func (p *Publisher[K]) requeue(repeats []rememberedPublication[K]) {
	rest := p.queue
	p.queue = make([]queuedPublication[K], 0, len(repeats)+len(rest))
	for _, r := range repeats {
		for len(rest) > 0 && (rest[0].sentWithoutOnce || (rest[0].onceSeq != 0 && rest[0].onceSeq < r.onceSeq)) {
			p.queue = append(p.queue, rest[0])
			rest = rest[1:]
		}

		p.queue = append(p.queue, queuedPublication[K]{numberedPublication: r.numberedPublication, isRepeat: true})
		p.repeatBytes += r.bytes
	}
	p.queue = append(p.queue, rest...)
}

type rememberedPublication[K comparable] struct {
	numberedPublication[K]
	acknowledgedAt time.Duration
}

// publicationRing holds the latest acknowledged publications, in the order of their numbers.
type publicationRing[K comparable] struct {
	slots        []rememberedPublication[K] // the length is 0 or a power of two
	first, count int
	bytes        int
	// lastForgotten has only the number and the time of the publication that was dropped last.
	lastForgotten rememberedPublication[K]
}

func (r *publicationRing[K]) hasForgottenSince(t time.Duration) bool {
	return r.lastForgotten.onceSeq != 0 && r.lastForgotten.acknowledgedAt >= t
}

func (r *publicationRing[K]) at(i int) *rememberedPublication[K] {
	return &r.slots[(r.first+i)&(len(r.slots)-1)]
}

// add remembers a publication that was acknowledged now, and forgets the oldest ones beyond the
// limits.
func (r *publicationRing[K]) add(pub numberedPublication[K], now time.Duration) {
	if r.count == MaxRememberedCount {
		r.dropOldest()
	}
	if r.count == len(r.slots) {
		r.grow()
	}

	// An acknowledgement can overtake an earlier one that waits for a history.
	i := r.count
	for ; i > 0 && r.at(i-1).onceSeq > pub.onceSeq; i-- {
		*r.at(i) = *r.at(i - 1)
	}
	*r.at(i) = rememberedPublication[K]{pub, now}
	r.count++
	r.bytes += pub.bytes

	r.prune(now)
}

func (r *publicationRing[K]) grow() {
	slots := make([]rememberedPublication[K], max(2*len(r.slots), 4))
	for i := range r.count {
		slots[i] = *r.at(i)
	}
	r.slots = slots
	r.first = 0
}

func (r *publicationRing[K]) prune(now time.Duration) {
	for r.count > 0 && (r.bytes > MaxRememberedBytes || now-r.at(0).acknowledgedAt > MaxRememberedAge) {
		r.dropOldest()
	}
}

func (r *publicationRing[K]) dropOldest() {
	oldest := r.at(0)
	r.lastForgotten.onceSeq = oldest.onceSeq
	r.lastForgotten.acknowledgedAt = oldest.acknowledgedAt

	r.bytes -= oldest.bytes
	*oldest = rememberedPublication[K]{}
	r.first = (r.first + 1) & (len(r.slots) - 1)
	r.count--
}

// takeFrom removes and returns the publications from the given index on.
func (r *publicationRing[K]) takeFrom(index int) []rememberedPublication[K] {
	taken := make([]rememberedPublication[K], 0, r.count-index)
	for i := index; i < r.count; i++ {
		slot := r.at(i)
		taken = append(taken, *slot)
		r.bytes -= slot.bytes
		*slot = rememberedPublication[K]{}
	}

	r.count = index
	return taken
}
