package broker

import (
	"slices"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// This file tells a follower with x_stored_value that its value is gone.
//
// A missing event proves nothing, because the node may be behind. The proof is a tombstone, the
// realm's retain_for, or that the node has stored the value and removed it. The cleared event has
// the version that the proof covers, so that a client with a newer value from another node can
// ignore it.
//
// Only a follower that may have a value gets the event, because the topic's name can be private.
// The worker knows the values of this session, and the client lists those of earlier ones in
// x_missing.

// goneValues are a topic's values up to a version, and one publication whatever its version. A
// subscriber can have got that one as a retry, with a higher version than the stored one.
type goneValues struct{ version, publication uint64 }

func (g goneValues) exist() bool { return g.version != 0 }

// provenGone returns the values that a topic's tombstone or the realm's retain_for has ended. The
// topic must have no event for the subscriber.
func (c *corrections) provenGone(x *comparison, events *topics.TopicEvents) goneValues {
	gone := goneValues{version: c.broker.core.Config.Realms.ExpiredVersion(x.follower.realm)}
	if tombstone := c.latestAdmitted(x, events); tombstone != nil {
		gone.version = max(gone.version, tombstone.Clock)
		gone.publication = tombstone.ID
	}
	return gone
}

// goneValuesFor returns the values for the cleared event of a check, or none if the follower needs
// no such event.
func (c *corrections) goneValuesFor(x *comparison, events *topics.TopicEvents) goneValues {
	gone := c.provenGone(x, events)
	last := x.last
	wasStored := !last.isLive || last.id == gone.publication || slices.Contains(x.check.recentlyStored[:], last.id)

	switch {
	case last.id == unknownValue.id:
		if c.values.isMissing(x) {
			return gone
		}
	case wasStored:
		return goneValues{max(gone.version, last.version), last.id}
	case last.version != 0:
		if last.version <= gone.version {
			return gone
		}
	case gone.publication != 0:
		// The value has no version, so only the confirmationRound shows that the tombstone has won.
		return gone
	}
	return goneValues{}
}

// isMissing reports whether a check's follower has had a value that the table lacked.
func (v *retainedValues) isMissing(x *comparison) bool {
	return v.missingValues.Get(subscriberTopic{x.key, topics.Hash(x.check.topic)})
}

// markMissing records that a follower has a value that the table lacks.
func (v *retainedValues) markMissing(k subscriberKey, topic string) {
	hash := topics.Hash(topic)
	v.missingValues.Put(subscriberTopic{k, hash}, true)
	v.missingValues.Put(subscriberTopic{topic: hash}, true)
}

// onMissing handles the option x_missing of a SUBSCRIBE for the subscription e.
func (v *retainedValues) onMissing(slot uint32, e *topics.Entry, uris [][]byte) {
	f := v.followersBySlot[slot][e.ID]
	if f == nil || !f.wantsStored {
		return
	}

	c := &v.corrections
	for _, uri := range uris {
		v.matches = f.realm.Cell.Load().Broker.Match(uri, v.matches[:0])
		isSubscribed := slices.ContainsFunc(v.matches, func(m *topics.Entry) bool { return m.ID == e.ID })
		clear(v.matches)
		if !isSubscribed {
			continue
		}

		topic := wamp.UnsafeString(uri)
		x := comparison{entry: e, slot: slot, key: v.keyOf(slot, e.ID), follower: f}
		v.markMissing(x.key, topic)

		events := f.realm.Retained().Of(topic)
		if c.latestFor(&x, events) != nil {
			v.onStoredValueSkipped(slot, x.key, topic)
			continue
		}
		x.gone = c.provenGone(&x, events)
		if x.gone.exist() {
			c.sendCleared(&x, topic)
		}
	}
}

// onStoredValueSkipped handles a missing topic that has a value. The client has skipped that value
// for a newer one, which this node may still get. Otherwise the check sends a correction.
func (v *retainedValues) onStoredValueSkipped(slot uint32, k subscriberKey, topic string) {
	if t := v.touch(v.broker.core.Sessions.BySlot[slot].Realm, topic, false); t != nil {
		t.setValue(k, lastValue{id: unknownValue.id, isFromUnknownNode: true})
		v.chargeGrowth(t)
	}
}

// sendCleared sends the cleared event for x.gone.
func (c *corrections) sendCleared(x *comparison, topic string) {
	b := c.broker
	f := &b.core.Scratch.RetainedEventFrame
	*f = wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagRetain | wire.FlagTombstone,
		URI:        wamp.UnsafeBytes(topic),
		ID:         b.core.RandomID(),
		Serializer: b.core.Sessions.Receivers[x.slot].Serializer,
	}
	f.SetVersion(x.gone.version)
	f.OriginalID = x.gone.publication

	c.dropLastValue(x, f.URI)
	b.sendRetainedFrame(x.slot, x.entry.ID, x.entry.Match, f, sentAsCorrection)
}
