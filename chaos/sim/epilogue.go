package sim

import (
	"slices"
	"time"
)

// A run may end while faults are active and subscribers are disconnected. The delivery checker
// cannot distinguish a lost event from a late one then. An extra phase, the epilogue, therefore
// repairs all faults and runs until every expected event has arrived or is covered by a gap notice,
// and every late request has its response.

// maxRunTimeAfterFinalRepair is the longest that a run continues after its final repair of all
// faults. It allows for the longest time that a client stays disconnected or the slowest membership
// update, followed by maxGapNoticeDelay.
const maxRunTimeAfterFinalRepair = 140 * time.Second

func (wl *workload) repairAndCheckDeliveries() {
	w := wl.world
	d := wl.deliveryChecker
	isResolved := func() bool {
		return !slices.ContainsFunc(wl.ledger.lateRequests, lateRequest.isPending) && d.allDeliveriesResolved()
	}
	if !isResolved() {
		w.logf("the epilogue begins")
		w.faultInjector.repairAll()

		end := w.now + int64(maxRunTimeAfterFinalRepair)
		for {
			isRunning := w.runUntil(w.now + int64(time.Second))
			if !isRunning || w.now >= end || isResolved() {
				break
			}
		}
		w.healthHistory.recordFaultLevels()
	}

	if !w.isAborted() {
		for _, r := range wl.ledger.lateRequests {
			if r.isPending() {
				r.report()
			}
		}
		d.checkLosses()
		d.checkGapNotices()
		if !w.plan.has(withOneFault) {
			d.sampleRequiredDeliveries()
		}
	}
}

// repairAll ends every fault, and starts the nodes that are down.
func (f *faultInjector) repairAll() {
	w := f.world
	w.faultsStopped = true
	for _, u := range f.pendingRepairs {
		u.run()
	}

	for _, a := range w.sites {
		for _, b := range w.sites {
			if a == b {
				continue
			}

			for x := w.network.path(a, b); x.tcpBlockCount > 0 || x.udpBlockCount > 0; {
				w.network.setPathBlocked(a, b, x.tcpBlockCount > 0, x.udpBlockCount > 0, false)
			}
			f.repairPath(a, b)
		}
	}

	for _, s := range w.sites {
		switch {
		case !s.isDuplicateNode:
			s.powerOn()
			s.start()
			s.process.setPaused(false)
		case s.process != nil:
			s.process.kill()
		}
	}
}
