package mesh

import "kleeblatt/internal/route/wire"

// EachRequest calls f with each of this node's requests in flight, oldest first. The simulator
// checks them.
func (m *Mesh) EachRequest(f func(peerName string, kind wire.RequestKind, sentAt int64)) {
	for i := range m.requests.inFlight {
		q := &m.requests.inFlight[i]
		if !q.isCompleted() {
			f(q.targetPeer.name, q.kind, q.sentAt)
		}
	}
}
