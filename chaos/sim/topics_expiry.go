package sim

import "time"

// topicLifetimeAfterMaxAge is how long internal/cluster/pertopic/doc.go lets a node hold a topic
// whose events have all expired, plus a margin for the steps of the periodic checks.
const topicLifetimeAfterMaxAge = 12*time.Minute + 5*time.Second

// checkEmptyInTheEnd lets an idle cluster run until nothing may remain of a history with max_age.
// A wrong clock can delay that by its error, so those runs are exempt.
func (hs *historyScenario) checkEmptyInTheEnd() {
	w := hs.world
	if hs.limits.MaxAge == 0 || hs.clockWasSkewed || len(w.violations) > 0 {
		return
	}

	wait := hs.limits.MaxAge + topicLifetimeAfterMaxAge
	w.advanceRandomTime(wait, wait)
	for _, h := range hs.hosts {
		if !h.isRunning() {
			continue
		}
		if stats := h.process.simNode.Cluster().Report().Histories; stats.Topics > 0 || stats.Bytes > 0 {
			w.reportViolation("%s holds %d topics with %d bytes after %v without traffic",
				h.name, stats.Topics, stats.Bytes, wait)
		}
	}
}
