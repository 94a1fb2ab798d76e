package eventstore

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// PastEvent is an event of a result that may also arrive live.
type PastEvent struct {
	wire.PublicationKey
	Source   wire.Source
	Number   uint64 // the source's publication number
	AtMillis int64  // Unix time
}

// Past describes a result of kleeblatt.session.last.
type Past struct {
	Events []PastEvent
	// UnreachableSources has the highest publication number in Events of each source that the
	// subscription has not read so far.
	UnreachableSources []wire.OnceSequenceDependency
	IsIncomplete       bool
	NowMillis          int64 // the Unix time by the median of the nodes' clocks
}

// RecordPast records a result, which the host sends after AnnounceResults. r is nil unless the
// subscription is kept.
func (fl *Floors) RecordPast(now int64, to Subscriber, r *SessionReader, p Past) {
	if len(p.Events) == 0 {
		return
	}

	fl.store.now = now
	if r != nil {
		r.applyPendingUpdates()
	}

	x := fl.beginUpdate(to)
	x.returned = slices.Grow(x.returned, len(p.Events))
	for _, e := range p.Events {
		x.returned = append(x.returned, returnedEvent{e.PublicationKey, now - fl.store.ageOf(&p, e)})
	}

	slices.SortFunc(x.returned, func(a, b returnedEvent) int { return a.Compare(b.PublicationKey) })
	x.returned = slices.CompactFunc(x.returned, func(a, b returnedEvent) bool {
		return a.PublicationKey == b.PublicationKey
	})

	// An earlier handler that shares the subscription may lack the events of the unreachable
	// sources.
	if r == nil {
		x.returnedMayHaveHoles = x.returnedMayHaveHoles || p.IsIncomplete || len(p.UnreachableSources) > 0
		fl.finishUpdate(x)
		return
	}

	skipsReplay := r.skipUnreachableSources(x, &p)
	x.returnedMayHaveHoles = p.IsIncomplete || skipsReplay
	fl.convertReturnedToFloors(x)
	fl.finishUpdate(x)

	if r.updateTravelingFloors(x) || skipsReplay {
		r.requirePositionBeforeResult()
	}
}

// convertReturnedToFloors replaces the returned events of each sequence with a floor.
func (fl *Floors) convertReturnedToFloors(x *floorSet) {
	var withoutSequence []returnedEvent
	for i, e := range x.returned {
		switch {
		case e.Sequence == 0:
			withoutSequence = append(withoutSequence, e)
		case i == len(x.returned)-1 || x.returned[i+1].Sequence != e.Sequence:
			x.floors = append(x.floors, floor{
				id:          fl.idOf(x.Subscription, e.Sequence, false),
				upTo:        e.N,
				eventAt:     e.eventAt,
				reportsLoss: x.returnedMayHaveHoles,
			})
		}
	}

	x.returned = withoutSequence
	x.returnedMayHaveHoles = false
}

// skipUnreachableSources keeps a later replay of those sources from repeating a result. It reports
// whether a cursor has changed. A source has no cursor if it is unknown, or was declared dead
// before the subscription began. It may still return, so it gets a floor.
func (r *SessionReader) skipUnreachableSources(x *floorSet, p *Past) (hasChanged bool) {
	s := r.store
	for _, d := range p.UnreachableSources {
		c := r.cursors[d.Source]
		feed := s.feedOf(d.Source)
		switch {
		case c == nil && (feed == nil || !feed.sourceHasShutDown):
			id := s.floors.idOf(x.Subscription, sequenceOfSource(d.Source), false)
			x.floors = append(x.floors, floor{id: id, upTo: d.Number, eventAt: s.now - s.ageOfLatestFrom(p, d.Source)})
		case c != nil && !c.sourceFullyRead && d.Number > max(c.publicationNumber, c.skipUpTo[x.Subscription]):
			c.setSkipUpTo(x.Subscription, d.Number)
			hasChanged = true

			// An earlier handler that shares the subscription loses the skipped events. If the
			// source has ended and its replay is over, they could not have arrived, and the notice
			// about that end covers them.
			if !c.outageReported && feed != nil && (!feed.hasEnded() || c.isReplaying(s.now)) {
				r.addGap(GapUnreachable, c.nodeName(), x.Subscription)
			}
		}
	}
	return hasChanged
}

func (s *Store) ageOfLatestFrom(p *Past, source wire.Source) int64 {
	for _, e := range slices.Backward(p.Events) {
		if e.Source == source {
			return s.ageOf(p, e)
		}
	}
	return 0
}

// sequenceOfSource returns the sequence under which a floor counts the publication numbers of a
// source.
func sequenceOfSource(source wire.Source) uint64 {
	return sipHash([2]uint64{source.Node}, uint64(source.Worker))
}

// checkSource is like check for the floor of a replayed publication's source. An earlier handler
// never got the events below it.
func (fl *Floors) checkSource(to Subscriber, f *wire.Frame) (isHidden, mayBeLost bool) {
	x := fl.bySubscriber[to]
	if x == nil {
		return false, false
	}

	over := fl.floorOver(x, wire.PublicationKey{Sequence: sequenceOfSource(f.Source()), N: f.Number}, false)
	return over != nil, over != nil && f.Number < over.upTo
}
