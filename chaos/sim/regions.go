package sim

import "time"

const (
	maxRegionRoundTrip = 300 * time.Millisecond
	// minDistantPageBytes is the smallest page on a slow network. With one small page per round
	// trip, a reader would fall behind.
	minDistantPageBytes = 16 << 10
	// maxChurnedSubscriptions is the number of subscriptions from which a client removes one for
	// each that it adds.
	maxChurnedSubscriptions = 4
)

// regionHooks gives each path between two nodes a delay of its own, and plays the scenes of
// early.go.
func regionHooks(w *World) featureHooks {
	scenes := &earlyScenePlayer{causalityChecker{world: w, timeouts: map[*process]uint64{}}}
	return scenes.addTo(featureHooks{adjustParams: func(d *runParams) {
		d.minPacketDelay = 50 * time.Microsecond
		d.maxPacketDelay = maxRegionRoundTrip / 2
		d.packetJitter = w.randomDuration(0, 10*time.Millisecond)
		d.eventStorePageBytes = max(d.eventStorePageBytes, minDistantPageBytes)
	}})
}

// idleLinkHooks lets the links become idle while heartbeats are in flight. drawFeatures slows the
// clients down.
func idleLinkHooks(*World) featureHooks {
	return featureHooks{adjustParams: func(d *runParams) {
		d.minPacketDelay = maxRegionRoundTrip / 3
		d.maxPacketDelay = maxRegionRoundTrip / 2
		d.packetJitter = 40 * time.Millisecond
		d.eventStorePageBytes = max(d.eventStorePageBytes, minDistantPageBytes)
		d.detachLanes = false // a link with a detached lane is never idle
	}}
}

// churnHooks makes the resuming clients replace their subscriptions all the time, so that they
// often subscribe to a topic that their worker keeps, or has just stopped keeping.
func churnHooks(w *World) featureHooks {
	return featureHooks{start: func(t *workload) {
		var churn func()
		churn = func() {
			c := t.clients
			if c.isStopped {
				return
			}

			if len(c.resumingClients) > 0 {
				pickRandom(w.random, c.resumingClients).replaceSubscription()
			}
			w.scheduleAfter(w.randomDuration(0, w.plan.interval(withChurn, 400*time.Millisecond)), churn)
		}
		churn()
	}}
}

func (r *resumingClient) replaceSubscription() {
	if x := r.currentConnection; !x.isOpen() || x.resumeCompletedAt == 0 {
		return
	}

	if len(r.application.activeSubscriptions()) >= maxChurnedSubscriptions {
		r.removeSubscription()
	}
	r.addSubscription()
}
