package cluster

import (
	"time"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
)

const (
	// idleRealmRetention is how long an unused templated realm (one created on demand from a realm
	// template) stays in memory, so that a client that reconnects finds its realm's counters. When
	// the number of realms is near limits.realms, unused ones are freed without this delay.
	idleRealmRetention = int64(10 * time.Second)
	// idleRealmCleanupInterval is how often the templated realms are checked.
	idleRealmCleanupInterval = int64(time.Second)
)

// idleRealmCleanup is the state of the periodic check that frees unused realms: those created from
// a template, and those that this node does not serve.
type idleRealmCleanup struct {
	*environment
	readiness    *readinessState
	tables       *tables.Tables
	directory    *tables.Directory
	retention    *tables.Retention
	commitTables func()

	nextSweepAt int64                  // the time of the next sweep; 0 if no realm can become unused
	idleSince   map[*route.Realm]int64 // the time since which each realm has been unused
}

// schedule sets the next sweep, if there are realms that may become unused.
func (rc *idleRealmCleanup) schedule(now int64) {
	if rc.nextSweepAt == 0 && rc.realms.Transient() {
		rc.nextSweepAt = now + idleRealmCleanupInterval
	}
}

// freeIdleRealms frees the realms that have neither sessions nor retained events on any node, if
// they were created from a template or this node does not serve them.
func (rc *idleRealmCleanup) freeIdleRealms(now int64) {
	rc.nextSweepAt = 0
	open, limit := rc.realms.Templated()
	if open+rc.realms.Unserved() == 0 || !rc.readiness.isServing {
		rc.idleSince = nil
		return
	}

	nearLimit := open >= limit-limit/4
	var due []*route.Realm
	idle := map[*route.Realm]int64{}
	for _, r := range rc.realms.All() {
		if !r.Unused() {
			continue
		}

		since, known := rc.idleSince[r]
		if !known {
			since = now
		}
		idle[r] = since
		if nearLimit || !r.Served() || (now-since >= idleRealmRetention && !rc.directory.HasRecentUsers(r)) {
			due = append(due, r)
		}
	}
	rc.idleSince = idle

	if len(due) == 0 {
		return
	}

	rc.commitTables()
	if freed := rc.tables.FreeRealms(rc.directory, due); len(freed) > 0 {
		rc.retention.RealmsFreed(freed)
		rc.workers.Broadcast(worker.Input{Kind: worker.InRealmsFreed, Freed: freed})
	}
}
