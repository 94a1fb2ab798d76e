package broker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

// tailUnsubscribe records the end of a subscription or membership, if the session holds it.
// reason is the URI of a revocation.
func (b *Broker) tailUnsubscribe(slot uint32, id uint64, cause, reason string) {
	if !b.core.Tail.IsActive() {
		return
	}

	s, _ := b.topicOf(id)
	policy := s.match.String()
	if b.presence.hasMembership(slot, id) {
		policy = "presence"
	} else if !b.subscribers.Has(id, Slot(slot)) {
		return
	}

	r := b.core.Tail.RecordOf(tail.Unsubscribe, slot, s.topic)
	r.Error = reason
	r.Text = policy + ", " + cause
	b.core.Tail.Add(&r)
}

// tailPublication records a publication that the worker has just delivered. It reports whether the
// taps need to see the next one to the topic too.
func (b *Broker) tailPublication(
	f *wire.Frame,
	realm *route.Realm,
	to *topicMatches,
	isOrigin bool,
	sent uint64,
) bool {
	topic := wamp.UnsafeString(f.URI)
	if wamp.IsReservedURI(f.URI) || !b.core.Tail.Inspect(b.core.Now, tail.Publish, realm.Name, topic) {
		return false
	}

	r := tail.Record{
		Kind:        tail.Delivery,
		At:          b.core.Now,
		Realm:       realm.Name,
		Session:     f.From.Session,
		URI:         topic,
		Publication: f.ID,
	}

	publisher := session.NoSlot
	if isOrigin || b.fanout.isPublishingTestament {
		r.Kind = tail.Publish
		r.Text = describePublication(f)
		r.Payload = tail.PayloadOf(f.Serializer, f.Payload)
		if slot, ok := b.core.Sessions.ByID.Get(f.From.Session); ok {
			publisher = slot
			r.User = auth.LoggedAuthID(b.core.Sessions.BySlot[slot].AuthID)
			r.Agent = b.core.Sessions.Notes.Agent(slot)
		}

		b.fanout.nodeSlots = b.fanout.nodeSlots[:0]
		for n := range to.nodes.Each {
			b.fanout.nodeSlots = append(b.fanout.nodeSlots, n)
		}
		r.NodeSlots = b.fanout.nodeSlots
	}

	all, excluded := b.countTailedSubscribers(f, to, publisher)
	unsent := all - min(sent, all)
	r.Workers = uint64(to.workers)
	r.Sent = sent
	r.Excluded = min(excluded, unsent)
	r.Withheld = unsent - r.Excluded

	b.core.Tail.Add(&r)
	if b.core.Tail.InspectReceivers(realm.Name, topic, int(all)) {
		b.tailReceivers(f, sent)
	}
	return true
}

// countTailedSubscribers counts this worker's subscribers of a publication, and those among them
// that the publisher has excluded.
func (b *Broker) countTailedSubscribers(f *wire.Frame, to *topicMatches, publisher uint32) (all, excluded uint64) {
	if f.Flags&wire.FlagExcludeMe == 0 {
		publisher = session.NoSlot
	}

	for _, e := range to.entries {
		all += uint64(b.subscribers.Count(e.ID))
		if publisher != session.NoSlot && b.subscribers.Has(e.ID, Slot(publisher)) {
			excluded++
		}

		if f.Filter.Has == 0 {
			continue
		}
		for _, slot := range b.subscribers.Subscribers(e.ID) {
			if uint(slot) < uint(len(b.core.Sessions.BySlot)) && uint32(slot) != publisher &&
				!b.passesFilter(f, uint32(slot)) {
				excluded++
			}
		}
	}
	return all, excluded
}

func (b *Broker) tailReceivers(f *wire.Frame, sent uint64) {
	text := "sent to this user"
	var addressed uint64
	for _, group := range b.fanout.receiverGroups {
		addressed += uint64(len(group.conns))
	}
	if sent < addressed {
		text = "addressed to this user, but its size or serializer may delay or prevent that"
	}

	for _, group := range b.fanout.receiverGroups {
		for _, c := range group.conns {
			if slot, ok := b.core.Sessions.ByConn.Get(uint64(c)); ok {
				r := b.core.Tail.RecordOf(tail.Event, slot, wamp.UnsafeString(f.URI))
				r.Text = text
				r.Publication = f.ID
				r.Payload = tail.PayloadOf(f.Serializer, f.Payload)
				b.core.Tail.Add(&r)
			}
		}
	}
}

func describePublication(f *wire.Frame) string {
	switch {
	case f.Kind == wire.PublishTestament:
		return "a testament"
	case f.Flags&wire.FlagRecordedInHistory != 0:
		return "the topic has a history"
	case f.Flags&wire.FlagRetain != 0:
		return "with retain"
	case f.Flags&wire.FlagInReplayBuffer != 0 && !f.IsVolatile():
		return "kept for clients that resume"
	}
	return ""
}

// ForgetTopicCounters makes the next publication to each topic take the path that the taps see.
func (b *Broker) ForgetTopicCounters() {
	b.fanout.batch.end()
	for _, x := range b.topicMatchCache.realms {
		if x == nil {
			continue
		}
		for _, m := range x.topics {
			m.trafficCounters = traffic.TopicRef{}
		}
	}
}
