package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/traffic"
)

func (b *Broker) countDroppedEvent(slot uint32) {
	b.core.Stats.EventsDropped++
	b.core.TrafficMeter.CountDroppedEvent(slot)
	b.core.Diagnostics.RecordMissByKey(b.core.Now, slot, 0, session.MissOutboxFull)
}

// countEventTraffic counts an event in the traffic meter when no valid reference to its topic's
// counters is cached. It returns a new reference, unless a tap watches the topic. to is nil for the
// delayed events of a publication that was counted before.
func (b *Broker) countEventTraffic(
	f *wire.Frame,
	realm *route.Realm,
	to *topicMatches,
	published bool,
	deliveries uint64,
) traffic.TopicRef {
	event := traffic.TopicCounts{Deliveries: deliveries}
	if published {
		event.Published(len(f.Payload.Raw))
	}

	ref := b.core.TrafficMeter.CountEvent(session.TrafficRealmOf(realm), f.URI, event)
	if published && ref.IsValid() {
		ref.SetLastPublisher(f.From.Session)
	}

	if b.core.Tail.IsActive() && to != nil && b.tailPublication(f, realm, to, published, deliveries) {
		return traffic.TopicRef{}
	}
	return ref
}

// countSampledEvent adds an event that the traffic meter has chosen as a sample to the counters of
// its receivers. The conns slice is usually in the same order as the subscribers slice, so most
// slots can be found without a map lookup.
func (b *Broker) countSampledEvent(conns []session.Conn, subscribers []Slot, bytes int) {
	n := b.core.TrafficMeter.SampleEvent(len(conns))
	next := 0
	for _, slot := range subscribers {
		if next < len(conns) && uint(slot) < uint(len(b.core.Sessions.Receivers)) &&
			b.core.Sessions.Receivers[slot].Conn == conns[next] {
			b.core.TrafficMeter.CountSentEvents(uint32(slot), n, bytes)
			next++
		}
	}

	for _, c := range conns[next:] {
		if slot, ok := b.core.Sessions.ByConn.Get(uint64(c)); ok {
			b.core.TrafficMeter.CountSentEvents(slot, n, bytes)
		}
	}
}
