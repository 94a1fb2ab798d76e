package broker

import (
	"maps"
	"slices"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// This file passes the last values of a kept follower on to the client's next session, which may
// have to send the correction. A value is either listed in the client's position, or it is among
// the events that the client has seen since.
//
// Only a contested topic needs to be listed: one on which a live event has met a value of another
// session. One session's publications do not overtake each other, and a resume replays the missed
// ones.

const (
	// maxContestedPerPosition limits the topics that are examined for one position.
	maxContestedPerPosition = 256
	// maxComparedPublishers is the number of a topic's events beyond which it counts as contested.
	maxComparedPublishers = 16
)

// noteLiveValue lists a check as contested if a live value may have overtaken another one.
func (v *retainedValues) noteLiveValue(t *topicCheck, value lastValue) {
	followed := v.byRealm[t.realm]
	if followed == nil {
		return
	}

	events := t.realm.Retained().Of(t.topic)
	previous := t.latestLive
	t.latestLive = value
	if previous.id != 0 && previous.publisher != value.publisher && !isLatest(events, previous.id) {
		t.hasRivals = true
	}

	if t.contestedIn == nil && (t.hasRivals || mayHaveOtherPublisher(events, value.publisher)) {
		t.contestedIn = followed
		t.contestedIndex = len(followed.contested)
		followed.contested = append(followed.contested, t)
	}
}

func isLatest(events *topics.TopicEvents, publication uint64) bool {
	e := events.Latest()
	return e != nil && e.ID == publication && !e.Void
}

func mayHaveOtherPublisher(events *topics.TopicEvents, publisher uint64) bool {
	if events.Len() > maxComparedPublishers {
		return true
	}

	for e := range events.LatestFirst {
		if e.Publisher != publisher {
			return true
		}
	}
	return false
}

// endContest removes a check from the contested ones. The last of them takes its place.
func (t *topicCheck) endContest() {
	followed := t.contestedIn
	if followed == nil {
		return
	}

	last := len(followed.contested) - 1
	moved := followed.contested[last]
	moved.contestedIndex = t.contestedIndex
	followed.contested[t.contestedIndex] = moved
	followed.contested[last] = nil
	followed.contested = followed.contested[:last]
	t.contestedIn = nil
}

// unsettledValues returns the values of a session's kept followers that may have lost. The result
// is valid until the next call.
func (v *retainedValues) unsettledValues(r *eventstore.SessionReader) []eventstore.LastValue {
	followers := v.followersBySlot[r.SessionSlot]
	if len(followers) == 0 {
		return nil
	}

	realm := v.broker.core.Sessions.BySlot[r.SessionSlot].Realm
	followed := v.byRealm[realm]
	v.unsettled = v.unsettled[:0]

	examined := 0
	for i := len(followed.contested) - 1; i >= 0 && examined < maxContestedPerPosition; i-- {
		t := followed.contested[i]
		events := realm.Retained().Of(t.topic)
		hasWon := func(value lastValue) bool { return !t.hasRivals && isLatest(events, value.id) }
		if len(t.differing) == 0 && hasWon(t.common) {
			t.endContest()
			continue
		}

		examined++
		v.matches = realm.Cell.Load().Broker.Match(wamp.UnsafeBytes(t.topic), v.matches[:0])
		for _, entry := range v.matches {
			f := followers[entry.ID]
			if f == nil || !r.HasSubscription(entry.ID) {
				continue
			}
			if last := t.valueOf(v.keyOf(r.SessionSlot, entry.ID), f); last.isLive && !hasWon(last) {
				v.unsettled = append(v.unsettled,
					eventstore.LastValue{
						Subscription: entry.ID,
						Publication:  last.id,
						Topic:        t.topic,
						NodeSlot:     last.node,
					})
			}
		}
		clear(v.matches)
	}
	return v.unsettled
}

// onResume restarts a session's kept followers, because the client's previous session may have
// delivered values until now. They start with the values that the position lists.
func (v *retainedValues) onResume(slot uint32, resume *eventstore.Resume) {
	followers := v.followersBySlot[slot]
	for _, id := range slices.Sorted(maps.Keys(followers)) {
		if v.broker.isKept(slot, id) {
			v.start(followers[id])
		}
	}
	if len(followers) == 0 || resume.Position == nil {
		return
	}

	for _, x := range v.broker.eventRecovery.store.LastValuesOf(resume.Position) {
		isResumed := slices.ContainsFunc(resume.KeptSubscriptions, func(s eventstore.ResumingSubscription) bool {
			return s.ID == x.Subscription && !s.IsResubscribed
		})
		if isResumed && followers[x.Subscription] != nil {
			value := lastValue{id: x.Publication, node: x.NodeSlot, isLive: true, order: eventstore.OrderOfLastValues}
			v.inherit(slot, x.Subscription, x.Topic, value)
		}
	}
}

// onSeenEvent is called before a reader handles a retained publication. If the client has got it
// in an earlier session, it may be the follower's last value.
func (v *retainedValues) onSeenEvent(r *eventstore.SessionReader, id uint64, f *wire.Frame) {
	if !r.AlreadyReceived(id, f.ID) || v.followersBySlot[r.SessionSlot][id] == nil {
		return
	}

	value := liveValue(f, 0)
	value.order = r.OrderOfSeenEvent(id, f.ID)
	if f.Flags&wire.FlagInReplayBuffer != 0 {
		value.node = v.broker.eventRecovery.store.SlotOfNode(f.Source().Node)
	}

	// A reader lists a testament for much longer, in order to skip further copies.
	if value.isTestament && value.order <= eventstore.OrderOfCarriedEvents {
		return
	}

	// A partition can delay the event until the check of a later value has ended.
	topic := wamp.UnsafeString(f.URI)
	if v.replacedValues.Get(subscriberTopic{v.keyOf(r.SessionSlot, id), topics.Hash(topic)}) {
		return
	}

	// Most clients have seen the stored value last, and then need no check.
	events := v.broker.core.Sessions.BySlot[r.SessionSlot].Realm.Retained().Of(topic)
	if events == nil || r.OrderOfSeenEvent(id, events.Latest().ID) <= value.order {
		v.inherit(r.SessionSlot, id, topic, value)
	}
}

// onValueSent is called for a value that replaces the one of a client's earlier session. r may be
// nil.
func (v *retainedValues) onValueSent(r *eventstore.SessionReader, id uint64, topic []byte) {
	if r != nil && r.AwaitsSeenEvents() && v.followersBySlot[r.SessionSlot][id] != nil {
		v.replacedValues.Put(subscriberTopic{v.keyOf(r.SessionSlot, id), topics.Hash(wamp.UnsafeString(topic))}, true)
	}
}

// inherit records a value from a follower's earlier session, unless the follower has a later one.
func (v *retainedValues) inherit(slot uint32, id uint64, topic string, value lastValue) {
	f := v.followersBySlot[slot][id]
	k := v.keyOf(slot, id)
	isStored := isLatest(f.realm.Retained().Of(topic), value.id)
	v.readChanges()

	t := v.checks[topicKey{f.realm, topic}]
	if t == nil && isStored {
		return
	}
	if t != nil {
		// If the order of two values is unknown, the one that causes a correction counts.
		last := t.valueOf(k, f)
		isFromThisSession := last.id != 0 && last.order == 0
		if isFromThisSession || last.order > value.order || (last.order == value.order && isStored) {
			return
		}
	}

	v.setLiveValue(f.realm, topic, k, value)
}

// setLiveValue records a publication that one subscriber has got.
func (v *retainedValues) setLiveValue(realm *route.Realm, topic string, k subscriberKey, value lastValue) {
	if t := v.touch(realm, topic, value.isTestament); t != nil {
		t.setValue(k, value)
		v.noteLiveValue(t, value)
		v.chargeGrowth(t)
	}
}
