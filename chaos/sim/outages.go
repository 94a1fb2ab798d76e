package sim

import "time"

// These features let a short run reach the consequences of a long outage, and of a crash with
// events in flight.

// shortTimerHooks makes the nodes give up on an absent peer within seconds, and adds partitions
// that outlast that.
func shortTimerHooks(w *World) featureHooks {
	return featureHooks{
		adjustParams: func(d *runParams) {
			if d.faultRegime != regimePartitions {
				d.hidePeerAfter = w.randomDuration(3*time.Second, 5*time.Second)
				d.maxFailureReportDelay = 5 * time.Second
				d.linkDownAfter = d.hidePeerAfter
			}
		},
		faults: []faultKind{{12, (*faultInjector).isolateUntilHidden}},
	}
}

// isolateUntilHidden isolates a node until its links have dropped their frames, and its peers have
// hidden it. The previous network fault must have ended.
func (f *faultInjector) isolateUntilHidden() string {
	w := f.world
	s := f.randomSite()
	if len(f.pendingRepairs) > 0 {
		return ""
	}

	w.counters.Partitions++
	f.partitionGroups([]*site{s}, w.sites,
		w.params.hidePeerAfter+w.randomDuration(2*time.Second, 2*time.Second+w.params.maxFailureReportDelay))
	return s.name + " is isolated until it is hidden"
}

// lostNodeHooks ends the faults of a run with the crash of a node that does not return. The run
// then lasts until the other nodes must have ended that node's sessions and memberships.
func lostNodeHooks(w *World) featureHooks {
	if w.options.Calm || w.options.Mode == Liveness || w.plan.has(withOperator) {
		return featureHooks{}
	}

	const sessionLifetime = 4 * time.Second // until the crash; all nodes learn of a testament in this time
	crashAfter := w.randomDuration(20*time.Second, 25*time.Second)
	return featureHooks{
		adjustParams: func(d *runParams) {
			d.mode = Safety
			d.faultInterval = 3 * d.faultInterval
			w.options.Duration = crashAfter + d.deadNodeCleanupTime() + d.resumeGrace + 2*time.Second
			w.endsAt = w.startedAt + int64(w.options.Duration)
		},
		start: func(t *workload) {
			victim := pickRandom(w.random, w.sites)
			w.scheduleAfter(crashAfter-sessionLifetime, func() {
				w.faultsStopped = true
				if t.acceptsClients(victim.index) {
					s := t.clients.newSession(victim.index)
					s.afterWelcome = func() { s.addTestament(topicOfMetaEventWatchers) }
				}
			})

			w.scheduleAfter(crashAfter, func() {
				if victim.process != nil {
					victim.crashAndRestart(w.withProbability(0.5), time.Hour)
					w.healthHistory.recordFaultLevels()
				}
			})
		},
	}
}

func lastEventHooks(*World) featureHooks {
	return featureHooks{faults: []faultKind{{24, (*faultInjector).crashWithEventsInFlight}}}
}

// crashWithEventsInFlight is the fault of last-events. A run with one-fault has it in its rows with
// a crash instead.
func (f *faultInjector) crashWithEventsInFlight() string {
	w := f.world
	victim := f.randomSite()
	t, ok := w.trafficDriver.(*workload)
	if !ok || t.clients.isStopped || victim.isDuplicateNode || !t.acceptsClients(victim.index) {
		return ""
	}

	p := victim.process
	t.publishLastEvents(victim, func() {
		if !p.hasExited && !w.faultsStopped {
			victim.crashAndRestart(false, f.randomFaultDuration())
			w.healthHistory.recordFaultLevels()
		}
	})
	return victim.name + " is to crash with events in flight"
}

// publishLastEvents publishes through a node whose packets are briefly delayed, and calls crash
// meanwhile.
func (wl *workload) publishLastEvents(victim *site, crash func()) {
	w := wl.world
	s := wl.clients.newSession(victim.index)
	s.afterWelcome = func() {
		for _, peer := range w.sites {
			if peer != victim && w.withProbability(0.8) {
				w.network.holdPacketsUntil(victim, peer, w.now+int64(w.briefPacketDelay()))
			}
		}

		for _, topic := range resumingClientTopics {
			s.publish(topic, 0, publication{wantsAck: true})
		}

		w.scheduleAfter(w.randomDuration(0, w.briefPacketDelay()), crash)
	}
}
