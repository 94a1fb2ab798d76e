package broker

import (
	"bytes"
	"slices"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// IsResuming reports whether a session's events are held back until it resumes.
func (b *Broker) IsResuming(slot uint32) bool {
	s := b.resumableSessionOf(slot)
	return s != nil && s.storeReader == nil && !s.usesKeepOption
}

// DescribeSubscriptions returns up to limit memberships and subscriptions of a session, and their
// total.
func (b *Broker) DescribeSubscriptions(slot uint32, limit int) (list []session.SubscriptionOrRegistration, total int) {
	rooms := b.presence.sortedMemberships(slot)
	for _, m := range rooms[:min(len(rooms), limit)] {
		list = append(list,
			session.SubscriptionOrRegistration{URI: m.room.topic, Match: wamp.Exact, Presence: true})
	}

	b.subscribers.EachHeld(Slot(slot), func(id uint64) bool {
		if len(list) == limit {
			return false
		}

		t := b.subscriptionsByID.get(id)
		held := session.SubscriptionOrRegistration{URI: t.topic, Match: t.match}
		if c := b.newestSubscriptions.bySlot[slot]; c != nil {
			held.Newest = time.Duration(c.intervalsBySubscription[id])
		}
		list = append(list, held)
		return true
	})
	return list, b.subscribers.Held(Slot(slot)) + len(rooms)
}

// PatternMatchesTopic reports whether a subscription to a pattern matches a topic.
func PatternMatchesTopic(match wamp.Match, pattern, topic string) bool {
	return (&subscription{topic: pattern, match: match}).matchesTopic(wamp.UnsafeBytes(topic))
}

// matchesTopic reports whether the subscription's topic or pattern matches a URI.
func (s *subscription) matchesTopic(uri []byte) bool {
	switch s.match {
	case wamp.Prefix:
		return bytes.HasPrefix(uri, []byte(s.topic))
	case wamp.Wildcard:
		want := bytes.Split([]byte(s.topic), []byte("."))
		got := bytes.Split(uri, []byte("."))
		for i := range want {
			if len(want) != len(got) || (len(want[i]) > 0 && !bytes.Equal(want[i], got[i])) {
				return false
			}
		}
		return true
	}
	return string(uri) == s.topic
}

// Owed returns the number of EVENTs that the worker must send for the publication in an encoded
// frame. That is one for each subscription that matches the topic, unless the publication's lists
// exclude the session, the subscription has already received it as a retained or past event, or it
// is a duplicate under x_once or of a testament. The second result counts the EVENTs that may or
// may not be sent now, because the subscription is kept, its session has yet to resume, or a
// retained event is late. Both results are 0 for other frames. Owed is independent of the routing
// code: it visits every subscription of every session, and compares URIs component by component.
func (b *Broker) Owed(frame []byte) (n, optional int) {
	var f wire.Frame
	if !wire.IsEvent(frame) || f.Parse(frame) != nil {
		return 0, 0
	}

	// A further copy of a testament is optional, because the step may find its record expired.
	isKnownTestament := f.Kind == wire.PublishTestament && b.testaments.copies.byID.Get(f.ID).serial != 0

	var arrival eventstore.Arrival
	if f.Flags&wire.FlagOnceSequence != 0 {
		arrival = b.eventRecovery.store.PeekArrival(&f.Once)
	}

	for i := range b.core.Sessions.BySlot {
		s := &b.core.Sessions.BySlot[i]
		slot := uint32(i)
		if s.State != session.StateOpen || s.Realm.Name != string(f.Realm) {
			continue
		}

		x := b.resumableSessionOf(slot)
		b.subscribers.EachHeld(Slot(slot), func(id uint64) bool {
			switch t := b.subscriptionsByID.get(id); {
			case !t.matchesTopic(f.URI):
				return true
			case x != nil && (b.isKept(slot, id) || (x.storeReader == nil && !x.usesKeepOption)):
				optional++
			case arrival.IsRepeat && !b.eventRecovery.awaitedRetries.has(b.eventRecovery.store, slot, id, &f, arrival):
				return true
			case f.Filter.Has != 0 && !b.passesFilter(&f, slot), b.alreadyReceived(slot, id, &f):
				return true
			case b.testaments.isPrematureFor(slot, &f):
				return true
			case isKnownTestament &&
				(f.Flags&wire.FlagLocalCopy != 0 || b.testaments.copies.wasDelivered(s.ID, id, f.ID)):
				optional++
			case f.Flags&wire.FlagRetain != 0 && (arrival.IsLate() || hasLaterRetainedEvent(b, slot, id, &f)):
				optional++
			default:
				n++
			}
			return true
		})
	}
	return n, optional
}

// maxListedSubscribers limits how many sessions the result of kleeblatt.cluster.explain lists for
// one subscription and worker.
const maxListedSubscribers = 256

// AppendHolders appends to dst one entry for each given subscription that has subscribers on this
// worker. The entry has their number, and the session ids of up to maxListedSubscribers of them.
func (b *Broker) AppendHolders(dst []route.Subscribers, subscriptions []uint64) []route.Subscribers {
	for _, id := range subscriptions {
		h := route.Subscribers{Subscription: id, Total: b.subscribers.Count(id)}
		for _, slot := range b.subscribers.Subscribers(id) {
			if slot != NoSlot && len(h.Sessions) < maxListedSubscribers {
				h.Sessions = append(h.Sessions, b.core.Sessions.BySlot[slot].ID)
			}
		}
		if h.Total > 0 {
			dst = append(dst, h)
		}
	}
	return dst
}

// Holds reports whether a session of this worker holds the subscription.
func (b *Broker) Holds(session, subscription uint64) bool {
	slot, ok := b.core.SessionByID(session)
	return ok && b.subscribers.Has(subscription, Slot(slot))
}

// CountSubscribers returns how many sessions of this worker hold the subscription.
func (b *Broker) CountSubscribers(subscription uint64) int { return b.subscribers.Count(subscription) }

// AppendSubscribers appends the sessions of this worker that hold the subscription.
func (b *Broker) AppendSubscribers(dst []uint64, subscription uint64) []uint64 {
	for _, slot := range b.subscribers.Subscribers(subscription) {
		if slot != NoSlot {
			dst = append(dst, b.core.Sessions.BySlot[slot].ID)
		}
	}
	return dst
}

// HeldCount returns the number of a session's subscriptions, without its memberships.
func (b *Broker) HeldCount(slot uint32) int { return b.subscribers.Held(Slot(slot)) }

// IsNodeLeaving reports whether the node is about to exit.
func (b *Broker) IsNodeLeaving() bool { return b.eventRecovery.host.nodeIsLeaving }

// KeptStartsOf reports whether a session has kept subscriptions that wait for their second
// response, and whether it waits for its resume or for subscriptions that are added to its
// position.
func (b *Broker) KeptStartsOf(slot uint32) (isStartingEarly, isResuming bool) {
	x := b.resumableSessionOf(slot)
	if x == nil {
		return false, false
	}
	return x.early.awaitedCount > 0, x.pendingResume != nil || x.isAddingSubscriptions
}

// EarlierSessionsOf returns the ids of the sessions that a session's client has had.
func (b *Broker) EarlierSessionsOf(slot uint32) []uint64 {
	r := b.storeReaderOf(slot)
	if r == nil {
		return nil
	}
	return slices.Concat(r.SessionIDs(), r.UnverifiedSessionIDs())
}

// HasSubscription reports whether an id belongs to a subscription or a topic with members.
func (b *Broker) HasSubscription(id uint64) bool {
	_, ok := b.topicOf(id)
	return ok
}

// Stats returns the number of subscriptions, and the metrics of the event store.
func (b *Broker) Stats() (subscriptions int, store eventstore.Stats) {
	return b.subscriptionsByID.len(), b.eventRecovery.store.Stats()
}

// IsEmpty reports whether the broker holds no state of any session.
func (b *Broker) IsEmpty() bool {
	entries := b.subscribers.Len() + b.subscriptionsByID.len() + len(b.testaments.bySlot)
	entries += b.retainedReplays.unfinishedCount + b.eventRecovery.awaitedRetries.entryCount
	entries += len(b.retainedValues.followersBySlot) + len(b.retainedValues.followerCounts)
	return entries == 0 && b.eventRecovery.store.Floors().IsEmpty() && b.presence.bySlot == nil
}

// RunningReads returns the number of history reads that wait for their events.
func (b *Broker) RunningReads() int { return len(b.eventRecovery.readScheduler.runningByCallID) }

// IsRunningRead reports whether the token of an InQueryResponse belongs to a history read.
func (b *Broker) IsRunningRead(token uint64) bool {
	return b.eventRecovery.readScheduler.runningByCallID[token] != nil
}

// EventStore returns a worker's event store, which the simulator inspects between two loop
// iterations.
func (b *Broker) EventStore() *eventstore.Store { return b.eventRecovery.store }

// IsSettled reports whether a session holds a subscription, and no SUBSCRIBE for it is pending.
func (b *Broker) IsSettled(slot uint32, id uint64) bool {
	if !b.subscribers.Has(id, Slot(slot)) {
		return false
	}

	t := b.subscriptionsByID.get(id)
	return !b.core.Proposals.IsPending(session.ProposalKey{RealmIndex: t.realm.Index, Match: t.match, URI: t.topic})
}
