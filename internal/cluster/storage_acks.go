package cluster

import (
	"kleeblatt/gossip"
	"kleeblatt/internal/worker"
)

// loneCommits makes a node that reaches no peer commit each durable change before it acknowledges
// it, because the end of its process would otherwise lose the change. All changes that arrive
// during one commit share the next.
//
// While the disk is behind, nothing waits for it, so that a failing disk does not stop the node.
type loneCommits struct {
	*environment
	peers   *peerTable
	near    *nearPeers
	storage *storage

	isRequired bool         // as the workers know it
	nextRound  *commitRound // nil if no worker has requested a commit since the last one began
}

// commitRound holds the workers' requests that one commit covers.
type commitRound struct {
	batchCount     uint64   // the result of durable.Writer.BatchCount before that commit
	serialByWorker []uint64 // the latest request of each worker, or 0
}

// reachesPeer reports whether some peer would get a copy of a change in time. An overdue peer does
// not count, because acknowledgements give up on it long before it becomes suspect.
func (lc *loneCommits) reachesPeer() bool {
	for p := range lc.peers.all {
		isConnected := p.canBeReplica() && p.link.IsEstablished() && p.state != gossip.Suspect
		isOverdue := !p.nearness.markedBy.Empty() || lc.near.skippedPeers.Has(uint8(p.slot))
		if isConnected && !isOverdue {
			return true
		}
	}
	return false
}

// update notifies the workers whether they have to wait for commits. It must run before the
// per-topic histories acknowledge events without a peer.
func (lc *loneCommits) update() {
	writer := lc.storage.writer
	if writer == nil {
		return
	}

	isRequired := !writer.IsBehind() && !lc.reachesPeer()
	if isRequired != lc.isRequired {
		lc.isRequired = isRequired
		lc.workers.Broadcast(worker.Input{Kind: worker.InCommitsRequired, On: isRequired})
	}
}

// onWorkerRequest handles route.OpAwaitCommit. The commit includes the worker's events for the
// histories of worker 0, because an executor hands over its frames before its requests.
func (lc *loneCommits) onWorkerRequest(index uint8, serial uint64) {
	writer := lc.storage.writer
	if writer.IsBehind() {
		lc.workers.Send(int(index), worker.Input{Kind: worker.InCommitted, ID: serial})
		return
	}

	if lc.nextRound == nil || lc.nextRound.batchCount != writer.BatchCount() {
		round := &commitRound{batchCount: writer.BatchCount(), serialByWorker: make([]uint64, lc.workerCount)}
		lc.nextRound = round
		writer.AfterCommitOrFault(func() { lc.finishRound(round) })
	}
	lc.nextRound.serialByWorker[index] = serial
}

func (lc *loneCommits) finishRound(round *commitRound) {
	if lc.nextRound == round { // the disk has fallen behind before the commit could begin
		lc.nextRound = nil
	}

	for index, serial := range round.serialByWorker {
		if serial != 0 {
			lc.workers.Send(index, worker.Input{Kind: worker.InCommitted, ID: serial})
		}
	}
}

// await calls done once the changes so far may be acknowledged. The node must have a store.
func (lc *loneCommits) await(done func()) {
	if writer := lc.storage.writer; writer.IsBehind() || lc.reachesPeer() {
		done()
	} else {
		writer.AfterCommitOrFault(done)
	}
}

// AfterLoneCommit calls done once the changes of a realm so far may be acknowledged. That is at
// once, unless the realm is durable and this node reaches no peer.
func (c *Cluster) AfterLoneCommit(realm string, done func()) {
	if c.storage.persistsRealm(realm) {
		c.loneCommits.await(done)
	} else {
		done()
	}
}
