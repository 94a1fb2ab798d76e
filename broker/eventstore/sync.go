package eventstore

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// A sync request follows this worker's publications on their lane, and every worker of the peer
// responds to it. Like any frame, it is delivered only when the peer has applied this node's
// earlier table changes. The responses therefore confirm both.

// syncState tracks the sync requests. Callers in the same loop iteration share one.
type syncState struct {
	lastSerial   uint64         // of the last request that was sent
	dueNodes     topics.NodeSet // the nodes that get the next request
	isDueToAll   bool           // all peers get it
	isDueLocally bool           // the workers of this node get it

	// These fields describe the last request that went to all nodes.
	lastSerialToAll          uint64
	lastPublicationBeforeAll uint64
}

// RequestSync requests a confirmation from every worker of the other nodes that this worker's
// publications so far have arrived.
func (s *Store) RequestSync(now int64) wire.ConfirmationSerial {
	s.now = now
	if s.lastPublication().number == s.syncs.lastPublicationBeforeAll {
		return wire.ConfirmationSerial(s.syncs.lastSerialToAll)
	}

	s.syncs.isDueToAll = true
	s.requestTickAt(now)
	return s.NextSync()
}

// RequestSyncFrom requests a confirmation from every worker of the given nodes that it has applied
// this worker's publications and table changes so far.
func (s *Store) RequestSyncFrom(now int64, nodes topics.NodeSet) wire.ConfirmationSerial {
	s.now = now
	s.syncs.dueNodes.Or(nodes)
	s.requestTickAt(now)
	return s.NextSync()
}

// RequestLocalSync is like RequestSyncFrom for the workers of this node.
func (s *Store) RequestLocalSync(now int64) wire.ConfirmationSerial {
	s.syncs.isDueLocally = true
	return s.RequestSyncFrom(now, topics.NodeSet{})
}

// LocalSyncConfirmed reports whether the workers of this node have confirmed the sync request t.
func (s *Store) LocalSyncConfirmed(t wire.ConfirmationSerial) bool {
	return len(s.nodeList) == 0 || s.nodeList[0].hasConfirmedSync(t)
}

func (n *sourceNode) hasConfirmedSync(t wire.ConfirmationSerial) bool {
	for _, f := range n.feedsByWorker {
		if f.confirmedSyncSerial < uint64(t) {
			return false
		}
	}
	return true
}

// NextSync returns the serial of the next sync request.
func (s *Store) NextSync() wire.ConfirmationSerial {
	return wire.ConfirmationSerial(s.syncs.lastSerial + 1)
}

func (s *Store) sendPendingSyncRequest() {
	p := &s.syncs
	if !p.isDueToAll && !p.isDueLocally && p.dueNodes.Empty() {
		return
	}

	p.lastSerial++
	s.beginMessage(msgSyncRequest, AllWorkers).writeUint(p.lastSerial)
	for _, o := range s.nodeList {
		switch {
		case o.Slot == 0 && p.isDueLocally:
			s.sendEncodedMessage(0, s.sourceLane())
		case o.Slot == 0, !p.isDueToAll && !p.dueNodes.Has(o.Slot):
			continue
		case s.awaitsSync(o):
			s.sendEncodedMessage(o.Slot, s.sourceLane())
		case p.isDueToAll:
			for _, f := range o.feedsByWorker {
				f.confirmedSyncSerial = p.lastSerial
			}
		}
	}

	if p.isDueToAll {
		p.lastSerialToAll = p.lastSerial
		p.lastPublicationBeforeAll = s.lastPublication().number
		s.host.OnProgress()
	}
	p.isDueToAll = false
	p.isDueLocally = false
	p.dueNodes = topics.NodeSet{}
}

// awaitsSync reports whether a sync must wait for a confirmation from the node o. That includes a
// node that was disconnected less than SyncTimeout ago, because its link may reconnect.
func (s *Store) awaitsSync(o *sourceNode) bool {
	return o.canConfirmSync() && (o.Up || s.now-o.DownSince < SyncTimeout)
}

func (n *sourceNode) canConfirmSync() bool { return n.Slot != 0 && !n.Ended }

// SyncConfirmed reports whether every reachable node has sent a confirmation since RequestSync
// returned t.
func (s *Store) SyncConfirmed(t wire.ConfirmationSerial) bool {
	for f := range s.allFeeds {
		if f.confirmedSyncSerial < uint64(t) && s.awaitsSync(f.node) {
			return false
		}
	}
	return true
}

// Unsynced returns those of the given nodes that are reachable, and have confirmed neither the sync
// request t nor a later one.
func (s *Store) Unsynced(t wire.ConfirmationSerial, nodes topics.NodeSet) (unsynced topics.NodeSet) {
	for _, o := range s.nodeList {
		if nodes.Has(o.Slot) && o.Up && o.canConfirmSync() && !o.hasConfirmedSync(t) {
			unsynced.Add(o.Slot)
		}
	}
	return unsynced
}

// SyncPeers returns the reachable peers that respond to sync requests.
func (s *Store) SyncPeers() (nodes topics.NodeSet) {
	for _, o := range s.nodeList {
		if o.Up && o.canConfirmSync() {
			nodes.Add(o.Slot)
		}
	}
	return nodes
}

// IsSyncRequest reports whether a message is a sync request.
func IsSyncRequest(msg []byte) bool {
	return len(msg) >= headerBytes && messageType(msg[typeByteOffset]) == msgSyncRequest
}

func (s *Store) onSyncRequest(from Address, d *messageDecoder) {
	s.beginMessage(msgSyncResponse, from.Worker).writeUint(d.readUint())
	s.sendEncodedMessage(from.Slot, s.requestLane())
}

func (s *Store) onSyncResponse(from wire.Source, d *messageDecoder) {
	if f := s.feedOf(from); f != nil {
		f.confirmedSyncSerial = max(f.confirmedSyncSerial, d.readUint())
		s.host.OnProgress()
	}
}
