package broker

import (
	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// Worker 0 holds the node's history.Store. That worker subscribes to each history's topic like a
// session would. Other nodes therefore forward the events to worker 0, and the subscription exists
// even before any client subscribes (EVH-14).

// The commands that an InHistoryCommand input can have in its Level field.
const (
	HistoryDrop  uint8 = iota // stop recording and discard the events
	HistoryStart              // start recording
	HistoryStop               // stop recording, because other nodes have taken over
)

// OnHistoryCommand starts or stops recording a history.
func (b *Broker) OnHistoryCommand(realmName string, h *route.HistoryConfig, command uint8) {
	realm := b.core.Config.Realms.Get(realmName)

	if realm == nil {
		return
	}

	if command != HistoryStart {
		if id := b.histories.Stop(realm, h); id != 0 && b.subscribers.Count(id) == 0 {
			b.releaseSubscription(id)
		}
		if command == HistoryDrop {
			b.histories.Drop(realm, h)
		}
		return
	}

	if log := b.histories.Start(realm, h); log != nil {
		p := b.core.OpenProposal(realm, session.ProposalKey{RealmIndex: realm.Index, Match: h.Match, URI: h.Topic},
			route.Op{Kind: route.OpSubscribe, Realm: realm.Name, Match: h.Match, URI: h.Topic})
		p.Context = log
		b.core.ProposeTableChange(p.Op, p.ProposalID)
	}
}

// HistoryStore returns this worker's event histories. Only code on the worker's event loop may use
// them.
func (b *Broker) HistoryStore() *history.Store { return &b.histories }

// AppendHistory appends this worker's events of a history in the format of history.AppendEvents.
func (b *Broker) AppendHistory(dst []byte, realm string, h *route.HistoryConfig) []byte {
	return history.AppendEvents(dst, b.histories.Events(b.core.Config.Realms.Get(realm), h))
}

// MergeHistory adds the events of another node to a history.
func (b *Broker) MergeHistory(realm string, h *route.HistoryConfig, events []*topics.HistoryEvent) {
	b.histories.Merge(b.core.Config.Realms.Get(realm), h, events)
}

// subscribedTopic returns the topic of an exact subscription that the session holds, or "".
func (b *Broker) subscribedTopic(slot uint32, id uint64) string {
	if t := b.subscriptionsByID.get(id); t.match == wamp.Exact && b.subscribers.Has(id, Slot(slot)) {
		return t.topic
	}
	return ""
}

// validateLastEventsCall returns the limits of the history that a call of kleeblatt.session.last
// reads, or the error URI and text if the call cannot be served now.
func (b *Broker) validateLastEventsCall(slot uint32, id uint64) (limits route.TopicLimits, err, text string) {
	if !b.subscribers.Has(id, Slot(slot)) {
		return limits, wamp.ErrNoSuchSubscription,
			b.core.TextWithNumber("this session has no subscription ", int64(id), "; subscribe first")
	}

	t := b.subscriptionsByID.get(id)
	x := b.resumableSessionOf(slot)
	newest := b.newestSubscriptions.bySlot[slot]
	limits, ok := b.core.Config.Realms.Policy().TopicHistories(t.realm.Name).Limits(t.topic)

	switch {
	case t.match != wamp.Exact:
		return limits, wamp.ErrInvalidArgument,
			"the last events can be read for one topic, but not for the pattern " + wamp.Quoted(t.topic)
	case !ok:
		return limits, wamp.ErrNoHistory,
			"topic " + wamp.Quoted(t.topic) + " has no history in realm " + wamp.Quoted(t.realm.Name) +
				"; add an entry with per_topic to the setting history"
	case newest != nil && newest.intervalsBySubscription[id] != 0:
		return limits, wamp.ErrInvalidArgument,
			"a subscription with x_newest skips events, so they cannot be joined to its history"
	case x != nil && ((x.storeReader == nil && !x.usesKeepOption) ||
		(b.isKept(slot, id) && (x.storeReader == nil || !x.storeReader.HasSubscription(id)))):
		return limits, wamp.ErrUnavailable,
			"the session has not resumed yet; wait for the result of " + wamp.ProcedureResume
	}
	return limits, "", ""
}

// alreadyReceived reports whether the session has already received a publication that is now
// arriving as a live event: either as a retained event, or in the result of kleeblatt.session.last.
func (b *Broker) alreadyReceived(slot uint32, subscription uint64, f *wire.Frame) bool {
	if f.Flags&wire.FlagRetain != 0 && b.retainedReplays.skipsLiveEvent(slot, subscription, f) {
		return true
	}
	return b.eventRecovery.store.Floors().Hides(subscriberOf(slot, subscription), f)
}
