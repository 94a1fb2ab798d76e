package sim

import "time"

// These faults suggest something false to a node: that a running peer has crashed, or that it was
// in contact with a peer until that crashed.

func misleadingFaultHooks(*World) featureHooks {
	return featureHooks{
		faults: []faultKind{{12, (*faultInjector).rejectPackets}, {12, (*faultInjector).crashDuringPause}},
	}
}

// rejectPackets makes a partition in which dials are refused, as by a firewall that sends TCP
// resets. The links must be healthy, because no node can distinguish a close that is followed by a
// refusal from a crash.
func (f *faultInjector) rejectPackets() string {
	w := f.world
	a, b := f.splitSitesRandomly()
	w.healthHistory.recordFaultLevels()

	var paths [][2]*site
	for _, x := range a {
		for _, y := range b {
			if w.healthHistory.worstFaultLevel(x.index, y.index, w.now, w.now) != faultLevelHealthy ||
				w.faultJournal.faultLevel(x.index, y.index, w.now-int64(time.Second), w.now) != faultLevelHealthy {
				return ""
			}
			paths = append(paths, [2]*site{x, y}, [2]*site{y, x})
		}
	}

	w.counters.Partitions++
	f.partitionGroups(a, b, f.randomFaultDuration())
	for _, p := range paths {
		w.network.path(p[0], p[1]).rejectsPackets = true
	}

	return "a firewall rejects " + joinSiteNames(a) + " | " + joinSiteNames(b)
}

// recordFirewalledDial records that a firewall has refused a dial to p.
func (p *process) recordFirewalledDial(from *site) {
	w := p.site.world
	p.wasFirewalled = true
	p.site.firewalledDialTimes = append(p.site.firewalledDialTimes, w.now)
	w.scheduleAfter(w.params.leaveGrace, func() {
		p.mayCountAsCrashed = p.mayCountAsCrashed || p.wasCutOffFrom(from, w.now)
	})
}

// wasCutOffFrom reports whether the link between p and a site has been unhealthy at some point
// since the given time.
func (p *process) wasCutOffFrom(s *site, since int64) bool {
	w := s.world
	return s != p.site && w.healthHistory.worstFaultLevel(s.index, p.site.index, since, w.now) != faultLevelHealthy
}

// crashDuringPause pauses all nodes but one, which then acknowledges publications alone. It crashes
// just before the others continue and read its old frames.
func (f *faultInjector) crashDuringPause() string {
	w := f.world
	s := f.randomSite()
	victim := s.process
	d := w.randomDuration(2*time.Second, 12*time.Second)
	if victim == nil || s.isDuplicateNode {
		return ""
	}

	for _, other := range w.sites {
		if p := other.process; p != nil && p != victim && !p.isPaused {
			w.counters.Stops++
			p.setPaused(true)
			w.scheduleAfter(d+w.randomDuration(0, 500*time.Millisecond), func() { p.setPaused(false) })
		}
	}

	w.scheduleAfter(d, func() {
		if !victim.hasExited && !w.faultsStopped {
			s.crashAndRestart(false, f.randomFaultDuration())
			w.healthHistory.recordFaultLevels()
		}
	})

	return s.name + " is to crash while the others are stopped"
}
