package broker

import (
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Ordinary subscribers get the x_once events that a reconnected publisher has overtaken late. But a
// retained event, and every event of a subscription with x_newest, is a value that replaces the one
// before. A late value is skipped if its topic has had a newer one.

// valueOrder is the state of that check for the publication that is being delivered.
type valueOrder struct {
	// Whether the publication has been recorded for all subscribers, as a retained value and as a
	// value for x_newest.
	isRecordedAsRetained, isRecordedForNewest bool
}

// admit reports whether an ordinary subscriber may get a publication, and then records it as the
// topic's value.
func (v *valueOrder) admit(b *Broker, slot uint32, id uint64, f *wire.Frame, node route.NodeSlot) bool {
	usesNewest := b.core.Sessions.Receivers[slot].Flags&session.UsesNewestFlag != 0 &&
		b.newestSubscriptions.bySlot[slot].intervalsBySubscription[id] != 0
	if !usesNewest && f.Flags&wire.FlagRetain == 0 {
		return true
	}

	values := b.eventRecovery.store.NewerValues()
	arrival := b.fanout.arrival
	all := eventstore.ValueScope{RetainedOnly: !usesNewest}
	own := eventstore.ValueScope{RetainedOnly: !usesNewest, Session: b.core.Sessions.BySlot[slot].ID}
	isSuperseded := arrival.IsLate() &&
		(values.HasNewer(all, f, arrival, uint8(node)) || values.HasNewer(own, f, arrival, uint8(node)))
	if isSuperseded || hasLaterRetainedEvent(b, slot, id, f) {
		return false
	}

	isRecorded := &v.isRecordedAsRetained
	if usesNewest {
		isRecorded = &v.isRecordedForNewest
	}
	switch {
	case !values.IsRecording():
		return true
	case f.Filter.Has != 0:
		values.Record(b.core.Now, own, f, arrival, uint8(node))
	case !*isRecorded:
		*isRecorded = true
		values.Record(b.core.Now, all, f, arrival, uint8(node))
	}
	return true
}

// hasLaterRetainedEvent reports whether a subscription has begun with a retained event that follows
// f in its publisher sequence. The worker may never have seen that event live.
func hasLaterRetainedEvent(b *Broker, slot uint32, id uint64, f *wire.Frame) bool {
	if f.Flags&wire.FlagOnceSequence == 0 {
		return false
	}
	s := &b.core.Sessions.BySlot[slot]
	e := s.Realm.Retained().Of(wamp.UnsafeString(f.URI)).LatestFor(s.ID, s.AuthID, s.AuthRole)
	return e != nil && b.wasReplayed(slot, id, e.ID) && b.eventRecovery.store.FollowsInSequence(e.ID, &f.Once)
}

// isRepeatFromBeforeSubscriber reports whether the current publication repeats one from before an
// ordinary subscription. If that has asked for the past, the start of its session counts, because
// the client may have had the original on the publisher's former node.
func (b *Broker) isRepeatFromBeforeSubscriber(slot uint32, id uint64, f *wire.Frame) bool {
	if b.eventRecovery.store.PrecedesOrdinaryStart(b.core.Now, subscriberOf(slot, id), b.fanout.arrival) {
		return true
	}

	// A result of kleeblatt.session.last may have lacked the event. Otherwise a floor hides it.
	mayFollowPast := f.Flags&wire.FlagRecordedInHistory != 0 && b.core.Sessions.OfOwnClient.Has(slot)
	if mayFollowPast {
		return false
	}

	// The time is rounded down, so that no event is lost. But a client that leaves a minority has had
	// the events there until the last moment, and expects to miss some.
	openedAt := time.Duration(b.core.Sessions.BySlot[slot].OpenedAtSeconds) * time.Second
	if b.core.Sessions.LeavesMinority.Has(slot) {
		openedAt += time.Second
	}
	return b.fanout.arrival.RepeatsEventBefore(b.core.Now, int64(openedAt))
}

// recordPastRead lets a subscription get the repeats of earlier events, because the history or the
// retained values that it reads may lack them.
func (b *Broker) recordPastRead(slot uint32, id uint64) {
	b.eventRecovery.store.RecordOrdinaryPastRead(b.core.Now, subscriberOf(slot, id))
	if r := b.storeReaderOf(slot); r != nil {
		r.RecordPastRead(b.core.Now, id)
	}
}

// versionOf returns the version of a publication with retain. A retry whose publisher has already
// retained a later value counts as older than that one. Otherwise a client that has got that value
// in an earlier session would take the retry for news, and go back.
func (b *Broker) versionOf(slot uint32, f *wire.Frame, o *codec.Options) uint64 {
	version := b.core.Config.Realms.NextVersion(b.core.Now)
	if f.Flags&wire.FlagOnceSequence == 0 {
		return version
	}
	if o.Has&codec.OptRepeat != 0 {
		version = b.versionOfRepeat(slot, f, route.VersionBefore(version, min(o.Repeat, maxRepeatMillis)))
	}

	// A session sends its publications in order, so only another one can have a later value.
	e := b.core.Sessions.BySlot[slot].Realm.Retained().Of(wamp.UnsafeString(f.URI)).Latest()
	mayFollow := e != nil && e.Publisher != f.From.Session && e.Filter.Has == 0 && f.Filter.Has == 0
	if mayFollow && b.eventRecovery.store.FollowsInSequence(e.ID, &f.Once) {
		return min(version, route.PreviousVersion(e.Clock))
	}
	return version
}

// maxRepeatMillis limits the value of x_repeat. It is far above what a client remembers.
const maxRepeatMillis = 3_600_000

// versionOfRepeat returns the version of a repeated publication, given an estimate of the
// original's. The estimate is inexact, so it is raised above the publisher's earlier values.
func (b *Broker) versionOfRepeat(slot uint32, f *wire.Frame, estimate uint64) uint64 {
	p := b.eventRecovery.onceSequencesBySlot.get(slot)
	version := max(estimate, route.FollowingVersion(p.lastRepeatVersion))

	e := b.core.Sessions.BySlot[slot].Realm.Retained().Get(wamp.UnsafeString(f.URI), &f.Filter)
	if earlier, ok := b.eventRecovery.store.PredecessorsOf(&f.Once); ok && e != nil && earlier.Contains(e.ID) {
		version = max(version, route.FollowingVersion(e.Clock))
	}

	p.lastRepeatVersion = version
	return version
}
