package node

// Each node has a row in the status, a time series and a place in the tables. They go when the node will not
// come back: it said goodbye, was forgotten, another node has taken its address, or it is dead and had a generated name.
// A node that is merely cut off stays, however long, because that is what operators look for there. Without this, a cluster whose nodes
// have new names at each start would grow without end.

// dropGhosts is called now and then.
func (o *cluster) dropGhosts(now int64) {
	retain := int64(max(o.n.cfg.Cluster.Retain, o.n.cfg.Cluster.LeaveGrace))
	for _, p := range o.places() {
		if p == nil || p.alive || p.asked() {
			continue
		}
		replaced := o.isReplaced(p)
		if p.cut && replaced {
			o.n.log.Info("a gone node will not return, because another node now uses its address", "node", p.name)
			p.cutOff(false)
			p.stopLingering()
		}
		final := replaced || p.traits.ephemeral && p.isDead()
		if now-p.away >= retain && (final || !p.cut && p.isAway()) { // else its link still waits for it
			o.evict(p)
		}
	}
}

// isReplaced says that another process has the address of a node that is away: of two only one can listen
// there.
func (o *cluster) isReplaced(p *peer) bool {
	for _, q := range o.places() {
		if q != nil && q != p && q.alive && p.linkAddr != "" && q.linkAddr == p.linkAddr {
			return true
		}
	}
	return false
}
