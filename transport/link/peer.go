package link

// peerState is the machine's knowledge of the peer.
type peerState struct {
	life    Life            // the authenticated incarnation; zero before the first handshake
	fresh   bool            // no lane state has been exchanged with this incarnation yet
	resets  uint64          // its lossy resets, as last reported
	version uint64          // its table version, as last reported
	digest  [digestLen]byte // its table digest, as last reported
	reached uint64          // the version of its table that local routing has; never decreases within an incarnation

	// An InReached that arrived before the handshake of its incarnation.
	nextLife    Life
	nextReached uint64

	alive   bool // SWIM considers the peer alive
	byeSeen bool // the batch being read contained itemBye
	gone    bool // the peer has shut down gracefully
}

// setLife switches to a new incarnation.
func (p *peerState) setLife(life Life) {
	p.life, p.fresh, p.gone, p.byeSeen, p.reached = life, true, false, false, 0
	if p.nextLife == life {
		p.reached = p.nextReached
	}
}
