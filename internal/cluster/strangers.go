package cluster

import (
	"kleeblatt/internal/cluster/strangers"
	"kleeblatt/internal/worker"
)

// StrangerGuard returns the state that protects the node's sessions from other relays of their
// database.
func (c *Cluster) StrangerGuard() *strangers.Guard { return c.strangers }

// strangerHost adapts a Cluster to strangers.Host.
type strangerHost struct{ *Cluster }

func (h strangerHost) Nonce() uint64 { return h.incarnation.Nonce }

func (h strangerHost) PositionIssuer() uint64 { return h.roster.OwnNodeID() }

func (h strangerHost) Quarantine(name string) { h.Peer(name).link.NotifyForgotten() }

func (h strangerHost) Reauthorize(realm string, started, allDecided func()) {
	h.log.Warn("a node that was not a peer may have relayed from PostgreSQL, so this node's sessions get a gap notice "+
		"and are authorized again", "realm", realm)

	h.rechecks.lastID++
	id := h.rechecks.lastID
	h.rechecks.byID[id] = &localRecheck{pendingWorkers: h.workerCount, done: func(isComplete bool) {
		if isComplete {
			allDecided()
		}
	}}

	h.sweepAllWorkers(func() *worker.RevocationSweep { return worker.NewMissedEventsSweep(realm) }, func() {
		h.sweepAllWorkers(func() *worker.RevocationSweep { return worker.NewRecheckSweep(realm, "", id) }, started)
	})
}

func (h strangerHost) EndUndecidedSessions(realm string, done func()) {
	h.sweepAllWorkers(func() *worker.RevocationSweep { return worker.NewUndecidedSessionsSweep(realm) }, done)
}

func (h strangerHost) DistrustPositions(realm string, exposures []strangers.Exposure) {
	untilByIssuer := map[uint64]int64{}
	for _, e := range exposures {
		untilByIssuer[e.Node] = e.Until + strangers.ExposureTolerance
	}
	h.sweepAllWorkers(func() *worker.RevocationSweep {
		return worker.NewDistrustSweep(realm, untilByIssuer)
	}, func() {})
}
