package eventstore

import "kleeblatt/internal/route/wire"

// When an ordinary subscription becomes kept, its reader takes over from the worker's record of
// repeats (repeats.go). That record knows neither topics nor subscribers, so the worker also notes
// how far each sequence was delivered on each subscription. The subscriber inherits a floor for
// each sequence that has delivered to it. Such a floor only hides what the worker would take for a
// repeat, so it costs an earlier handler no event.

// maxOrdinaryDeliveries is the capacity of each of the two generations of ordinaryDeliveries. If a
// pair of a subscription and a sequence has been dropped, a retry can arrive twice.
const maxOrdinaryDeliveries = 1 << 15

// ordinaryDeliveries holds the latest delivery of each publisher sequence to the ordinary
// subscribers of each subscription.
type ordinaryDeliveries struct {
	current, previous deliveryGeneration
	latestSerial      uint64
	lastUsed          *sequenceDelivery // an element of current.deliveries, or nil
	// serialAtStart holds latestSerial from the time when a subscriber began, unless its
	// subscription had no deliveries then.
	serialAtStart map[Subscriber]uint64
}

// deliveryGeneration links the deliveries of each subscription in a list. A reference is an index
// plus 1, or 0 for none.
type deliveryGeneration struct {
	deliveries          []sequenceDelivery
	byKey               map[subscriptionSequence]int32
	firstBySubscription map[uint64]int32
}

type subscriptionSequence struct{ subscription, sequence uint64 }

type sequenceDelivery struct {
	subscriptionSequence
	seq, serial uint64
	at          int64
	next        int32
}

// AddSubscriber records that a session has subscribed, and so lacks the earlier deliveries.
func (fl *Floors) AddSubscriber(to Subscriber) {
	d := &fl.deliveries
	if d.current.firstBySubscription[to.Subscription] == 0 && d.previous.firstBySubscription[to.Subscription] == 0 {
		return
	}

	if d.serialAtStart == nil {
		d.serialAtStart = map[Subscriber]uint64{}
	}
	d.serialAtStart[to] = d.latestSerial
}

// RecordOrdinaryDelivery records that an ordinary subscriber gets an x_once publication.
func (fl *Floors) RecordOrdinaryDelivery(now int64, subscription uint64, o *wire.OnceSequencePosition) {
	d := &fl.deliveries
	k := subscriptionSequence{subscription, o.Sequence}
	if d.lastUsed == nil || d.lastUsed.subscriptionSequence != k {
		d.lastUsed = d.getOrCreate(k)
	}

	d.latestSerial++
	d.lastUsed.seq = max(d.lastUsed.seq, o.N)
	d.lastUsed.serial = d.latestSerial
	d.lastUsed.at = now
}

func (d *ordinaryDeliveries) getOrCreate(k subscriptionSequence) *sequenceDelivery {
	g := &d.current
	if ref := g.byKey[k]; ref != 0 {
		return &g.deliveries[ref-1]
	}

	if len(g.deliveries) == maxOrdinaryDeliveries {
		d.current, d.previous = d.previous, d.current
		g.deliveries = g.deliveries[:0]
		clear(g.byKey)
		clear(g.firstBySubscription)
	}

	if g.byKey == nil {
		g.byKey = map[subscriptionSequence]int32{}
		g.firstBySubscription = map[uint64]int32{}
	}

	g.deliveries = append(g.deliveries,
		sequenceDelivery{subscriptionSequence: k, next: g.firstBySubscription[k.subscription]})
	ref := int32(len(g.deliveries))
	g.byKey[k] = ref
	g.firstBySubscription[k.subscription] = ref
	return &g.deliveries[ref-1]
}

// InheritFloors gives a subscription that was ordinary until now the floors for the events that it
// has had. The host calls it directly before AddSubscription. awaitedAfter returns the number above
// which the subscription awaits the retries of a sequence.
func (r *SessionReader) InheritFloors(now int64, id uint64, awaitedAfter func(sequence uint64) uint64) {
	if r.HasSubscription(id) || r.isClosed {
		return
	}

	s := r.store
	t := &r.store.floors
	to := r.subscriber(id)
	s.now = now

	var inherited []floor
	start := t.deliveries.serialAtStart[to]
	for _, g := range []*deliveryGeneration{&t.deliveries.current, &t.deliveries.previous} {
		first := g.firstBySubscription[id]
		for ref := first; ref != 0 && len(inherited) < maxSequencesPerReader; ref = g.deliveries[ref-1].next {
			d := &g.deliveries[ref-1]
			if d.serial <= start || now-d.at >= onceSequenceRetention {
				continue
			}

			seen := s.recentSequences.get(d.sequence)
			if upTo := min(d.seq, awaitedAfter(d.sequence)); upTo > 0 {
				inherited = append(inherited, floor{
					id:          t.idOf(id, d.sequence, true),
					after:       seen.highestOvertakenUpTo(upTo),
					upTo:        upTo,
					eventAt:     d.at,
					isInherited: true,
				})
			}
		}
	}

	if len(inherited) == 0 && t.bySubscriber[to] == nil {
		return
	}

	x := t.beginUpdate(to)
	x.floors = append(x.floors, inherited...)
	t.convertReturnedToFloors(x)
	t.finishUpdate(x)
	r.updateTravelingFloors(x)
}

// reportUnrecordedInheritance makes a subscription's inherited floors send gap notices if they hide
// events that a result has lacked. The handler that has requested the result did not get those
// events live. covered is as for ReportOrphanedRetries.
func (r *SessionReader) reportUnrecordedInheritance(id uint64, covered func() []wire.PublicationKey) {
	t := &r.store.floors
	x := t.bySubscriber[r.subscriber(id)]
	if x == nil || !x.hasInherited {
		return
	}

	coveredUpTo := map[uint64]uint64{}
	for _, k := range covered() {
		coveredUpTo[t.idOf(id, k.Sequence, true)] = k.N
	}

	hasChanged := false
	for i := range x.floors {
		if f := &x.floors[i]; f.isInherited && !f.reportsLoss && f.upTo > coveredUpTo[f.id] {
			f.reportsLoss = true
			hasChanged = true
		}
	}

	if hasChanged && r.updateTravelingFloors(x) {
		r.requirePositionBeforeResult()
	}
}
