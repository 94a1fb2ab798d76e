package node

import (
	"time"

	"kleeblatt/internal/worker"
)

// failoverSpreadPerClient lets a thousand clients per second move off a mounted node.
const failoverSpreadPerClient = time.Millisecond

// failoverSpread returns the period, of at most limit, over which the clients should move to other
// nodes. A mounted node delays each deploy of its application, so it takes only as long as its
// number of clients requires.
func (n *Node) failoverSpread(limit time.Duration) time.Duration {
	if !n.hasProgramUsers.Load() {
		return limit
	}
	return min(limit, time.Duration(n.countOpenClients())*failoverSpreadPerClient)
}

// mountedSwimLeaveTimeout replaces swimLeaveTimeout for a mounted node. With a single peer, each
// repetition of the announcement takes a round of gossip, and the last ones add nothing.
const mountedSwimLeaveTimeout = 1300 * time.Millisecond

func (n *Node) swimLeaveLimit() time.Duration {
	if n.hasProgramUsers.Load() {
		return mountedSwimLeaveTimeout
	}
	return swimLeaveTimeout
}

// onlyOwnClientsRemain reports whether no client is left that can follow a drain announcement. The
// embedding program's own clients subscribe to it, but cannot reach another node.
func (n *Node) onlyOwnClientsRemain() bool {
	hasNoMovableSession := func(w *worker.Worker) bool { return !w.HasMovableSession() }
	return n.hasOwnClients.Load() && n.holdsForAllWorkers(hasNoMovableSession)
}
