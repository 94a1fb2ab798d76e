package scenario

import (
	"cmp"
	"fmt"
	"slices"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/chaos/lab/receipt"
)

// movingLog holds the observations of a movingRun, and turns them into raw rows. A side is the one
// on which a client has started.
type movingLog struct {
	cutAt        float64
	calls        []probe
	publications [2][]probe        // by side and number
	receipts     [2][2]receipt.Log // by the side of the subscriber, and that of the publisher

	repeated, reordered int     // deliveries
	gapNotices          int     // of both subscribers
	longestDelivery     float64 // in seconds from when the event was due
}

// dueAt returns the time at which a publisher should send an event. Waits count from there, so they
// include the time behind a stalled publication.
func dueAt(number int) float64 { return float64(number) * probeEvery.Seconds() }

func (l *movingLog) received(side, from, number int, at float64) {
	switch l.receipts[side][from].Take(number) {
	case receipt.Duplicate:
		l.repeated++
		return
	case receipt.Late:
		l.reordered++
	}
	l.longestDelivery = max(l.longestDelivery, at-dueAt(number))
}

// lost returns the number of acknowledged events that a subscriber lacks.
func (l *movingLog) lost() (events int) {
	for from, publications := range l.publications {
		for number, p := range publications {
			isDelivered := l.receipts[minoritySide][from].Has(number) && l.receipts[majoritySide][from].Has(number)
			if p.ok && !isDelivered {
				events++
			}
		}
	}
	return events
}

// check returns an error if calls failed before the fault, because the figures would then not be
// about the fault.
func (l *movingLog) check() error {
	for _, p := range l.calls {
		if !p.ok && p.at < l.cutAt-attemptTimeout.Seconds() {
			return fmt.Errorf("%s: %s failed before the fault: %s", movingSideNames[p.side], p.kind, p.outcome)
		}
	}
	return nil
}

// rows returns the figures, followed by every call and publication.
func (l *movingLog) rows() []raw.Row {
	var f figureRows
	for side, name := range movingSideNames {
		for _, procedure := range movingProcedures {
			isOfCaller := func(p probe) bool { return p.side == side && p.kind == procedure.kind }
			failures := count(l.calls, func(p probe) bool { return isOfCaller(p) && !p.ok })
			f.add(name+": "+procedure.kind+" fail for", float64(failures)*probeEvery.Seconds(), "s",
				count(l.calls, isOfCaller))
		}
	}

	publications := slices.Concat(l.publications[:]...)
	acknowledged := count(publications, succeeded)
	longestWait := 0.0
	for _, p := range publications {
		longestWait = max(longestWait, p.ms/1e3)
	}
	f.add("longest wait for an acknowledgement", longestWait, "s", len(publications))
	f.add("longest wait for an event", l.longestDelivery, "s", acknowledged)

	addCount := func(name string, events int) { f.add(name, float64(events), "", len(publications)) }
	addCount("acknowledged events", acknowledged)
	addCount("failed publications", len(publications)-acknowledged)
	addCount("acknowledged events lost", l.lost())
	addCount("events repeated", l.repeated)
	addCount("events reordered", l.reordered)
	addCount("acknowledged events lost, repeated or reordered", l.lost()+l.repeated+l.reordered)
	addCount(gapNotice, l.gapNotices)

	probes := slices.Concat(l.calls, publications)
	slices.SortStableFunc(probes, func(a, b probe) int { return cmp.Compare(a.at, b.at) })
	for _, p := range probes {
		f = append(f, p.row(movingSideNames[p.side]))
	}
	return f
}
