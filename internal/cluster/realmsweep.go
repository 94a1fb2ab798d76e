package cluster

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
)

const (
	// realmIdleTime is how long an unused templated realm stays, so that a client that reconnects finds its realm's
	// counters. Near limits.realms there is no such delay.
	realmIdleTime = int64(10 * time.Second)
	// realmSweepEvery is how often the templated realms are checked.
	realmSweepEvery = int64(time.Second)
)

// realmSweep is the cluster loop's state for freeing templated realms.
type realmSweep struct {
	at   int64                  // of the next sweep; 0: there are no templates
	idle map[*route.Realm]int64 // since when each has been unused
}

func (c *Cluster) startRealmSweeps() {
	if _, limit := c.realms.Templated(); limit > 0 {
		c.realmSweep.at = c.Now() + realmSweepEvery
	}
}

// sweepRealms frees the templated realms that have neither sessions nor stored state on any node.
func (c *Cluster) sweepRealms(now int64) {
	s := &c.realmSweep
	s.at = now + realmSweepEvery
	open, limit := c.realms.Templated()
	if open == 0 || !c.readiness.serving {
		return
	}
	crowded := open >= limit-limit/4
	var due []*route.Realm
	idle := map[*route.Realm]int64{}
	for _, r := range c.realms.All() {
		if !r.Unused() {
			continue
		}
		since, known := s.idle[r]
		if !known {
			since = now
		}
		if idle[r] = since; crowded || now-since >= realmIdleTime {
			due = append(due, r)
		}
	}
	if s.idle = idle; len(due) == 0 {
		return
	}
	c.commit()
	if freed := c.tables.FreeRealms(c.directory, due); len(freed) > 0 {
		c.workers.Broadcast(worker.Input{Kind: worker.InRealmsFreed, Freed: freed})
	}
}
