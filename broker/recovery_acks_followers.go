package broker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp/codec"
)

// The acknowledgements of one sequence and loop iteration that wait for nothing but a replica become
// ready together. They share the pendingAck of the first, and the others are its followers.

type ackFollower struct{ request, publicationID uint64 }

// ackFollowers holds the followers of all entries of an ackQueue, in order.
type ackFollowers struct {
	all   []ackFollower
	first int // the earlier ones have been sent
}

func (fs *ackFollowers) count() int { return len(fs.all) - fs.first }

// take removes and returns the first n followers. The result is valid until the next call.
func (fs *ackFollowers) take(n int) []ackFollower {
	if fs.first > len(fs.all)/2 {
		fs.all = fs.all[:copy(fs.all, fs.all[fs.first:])]
		fs.first = 0
	}

	fs.first += n
	return fs.all[fs.first-n : fs.first]
}

// mayShareAck reports whether the acknowledgement of the x_once publication f waits for nothing but
// a replica, and is ready whenever that of a later publication is.
func (b *Broker) mayShareAck(slot uint32, f *wire.Frame, to *topicMatches) bool {
	return !to.hasHistory && !to.hasSharedHistory && f.Flags&wire.FlagRetain == 0 &&
		!b.eventRecovery.host.nodeIsLeaving && !b.core.Sessions.OfBridge.Has(slot) &&
		!b.eventRecovery.store.HasLargeEventFrom(f.Number)
}

// tryAddFollower adds the publication f, for which mayShareAck is true, to the last entry.
func (q *ackQueue) tryAddFollower(now int64, request uint64, f *wire.Frame, sequence *eventstore.OnceSequence) bool {
	if len(q.list) == 0 {
		return false
	}

	a := &q.list[len(q.list)-1]
	if !a.acceptsFollowers || a.queuedAt != now || a.sequence != sequence || a.needsReplica != needsReplica(f) ||
		f.Once.N-1 <= a.numberInSequence {
		return false
	}

	a.sequenceNumber = f.Number
	a.numberInSequence = f.Once.N - 1
	a.followerCount++
	q.followers.all = append(q.followers.all, ackFollower{request, f.ID})
	return true
}

// sendFollowers acknowledges the followers of a, which has just been sent with this receipt.
func (aq *ackQueues) sendFollowers(q *ackQueue, a *pendingAck, receipt []byte) {
	core := aq.broker.core
	s := core.Sessions.Receivers[q.slot].Serializer
	at := len(core.Arena)
	core.Arena = codec.AppendPublishedDetails(core.Arena, s, receipt)
	details := core.Arena[at:]

	for _, x := range q.followers.take(a.followerCount) {
		at = len(core.Arena)
		core.Arena = codec.AppendPublishedFast(core.Arena, s, x.request, x.publicationID, details)
		core.Send(q.slot, at, true)
	}
}
