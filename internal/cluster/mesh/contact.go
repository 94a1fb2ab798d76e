package mesh

import "kleeblatt/transport/link"

// peerContact holds the observations that indicate whether the peer's process is running.
type peerContact struct {
	routed, greeted    Contact
	refusesConnections bool
}

// Contact records when one incarnation of a peer was last heard, and whether it has closed its
// connection. The data of another incarnation does not count, but its close does.
type Contact struct {
	incarnation          link.Incarnation
	heardAt              int64
	lastHeardBeforeClose int64
	closedIncarnation    link.Incarnation // whose connection has set lastHeardBeforeClose
}

// Refusing reports whether the peer's machine has refused a connection since the link lost its last
// one.
func (p *Peer) Refusing() bool { return p.contact.refusesConnections }

// Routed returns the contact with the incarnation that was linked at the last call of MarkRouted.
func (p *Peer) Routed() *Contact { return &p.contact.routed }

// MarkRouted records that the node routes messages to the linked incarnation.
func (p *Peer) MarkRouted() { p.contact.routed.incarnation = p.incarnation }

// Greeted returns the contact with the incarnation that was linked at the last call of MarkGreeted.
// A starting peer sends its status before its tables, and can crash in between.
func (p *Peer) Greeted() *Contact { return &p.contact.greeted }

// MarkGreeted records that the status of the linked incarnation has just arrived.
func (p *Peer) MarkGreeted() {
	if p.contact.greeted.incarnation == p.incarnation {
		return
	}

	p.contact.greeted = Contact{incarnation: p.incarnation}
	if isDirect := p.path.conn != 0; isDirect {
		p.contact.greeted.heardAt = p.mesh.loop.Now()
	}
}

// HeardAt returns when the incarnation last sent bytes on a direct connection.
func (c *Contact) HeardAt() int64 { return c.heardAt }

// ClosedAfter returns the value that HeardAt had when a working connection to the peer closed. It
// returns 0 if none has closed, or if the same incarnation has been linked again.
func (c *Contact) ClosedAfter() int64 { return c.lastHeardBeforeClose }

func (c *peerContact) all() [2]*Contact { return [...]*Contact{&c.routed, &c.greeted} }

func (c *peerContact) recordBytes(from link.Incarnation, now int64) {
	for _, x := range c.all() {
		if from == x.incarnation {
			x.heardAt = now
		}
	}
}

// recordClose counts only the first close since the peer was last heard. A later one may belong to
// the peer's successor, whose reconnect would then erase the evidence of the crash.
func (c *peerContact) recordClose(by link.Incarnation) {
	for _, x := range c.all() {
		if x.lastHeardBeforeClose != x.heardAt {
			x.lastHeardBeforeClose = x.heardAt
			x.closedIncarnation = by
		}
	}
}

func (c *peerContact) recordConnection(to link.Incarnation) {
	for _, x := range c.all() {
		if x.closedIncarnation == to {
			x.lastHeardBeforeClose = 0
		}
	}
	c.refusesConnections = false
}
