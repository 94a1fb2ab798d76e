package sim

import (
	"fmt"
	"time"
)

// stalledLaneHooks adds a fault that holds up one worker's events, as after a lost packet on its
// connection. The node's table changes and heartbeats still pass.
func stalledLaneHooks(*World) featureHooks {
	return featureHooks{
		adjustParams: func(d *runParams) { d.detachLanes = true },
		faults:       []faultKind{{16, (*faultInjector).stallRandomLane}},
	}
}

func (f *faultInjector) stallRandomLane() string {
	w := f.world
	p := f.randomSite().process
	if p == nil || len(p.loops) < 2 {
		return ""
	}

	l := p.loops[1+w.random.IntN(len(p.loops)-1)]
	d := w.randomDuration(500*time.Millisecond, 4*time.Second)
	if !l.stallLanes(d) {
		return ""
	}
	return fmt.Sprintf("the lanes of worker %d on %v stall for %v", l.index, p, d)
}

// stallLanes delays what a loop other than the first sends to other nodes, and reports whether it
// has a connection to one. Such a loop has only the connections of detached lanes.
func (l *loop) stallLanes(d time.Duration) (hasLanes bool) {
	w := l.world
	until := w.now + int64(d)
	for _, e := range l.connEnds {
		if e == nil || e.remoteEnd == nil || e.isShutDown {
			continue
		}

		hasLanes = true
		e.outgoingPipe.lastArrivalAt = max(e.outgoingPipe.lastArrivalAt, until)
		w.faultJournal.recordPacketDelay(l.process.site, e.remoteEnd.loop.process.site, until)
		w.counters.LanesStalled++
	}
	return hasLanes
}
