package roll

import (
	"slices"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
)

// refresh updates the roll's entries, the state for each peer, and the NodeSummary, if the peers
// have changed or a deadline has passed.
func (r *Roll) refresh() {
	if !r.needsRefresh && !machine.IsDue(r.nextRefreshAt, r.host.Now()) {
		return
	}

	r.nextRefreshAt = 0
	r.updatePeerContacts()
	r.endRefusingNodes()
	r.expireEntries()
	r.clearCompletedHandovers()
	r.updateNodeSummary()
	r.updateAbsences()
	r.needsRefresh = false

	r.reviewView()
	if r.needsRefresh { // it has added an entry
		r.refresh()
		return
	}

	r.peersAreUpToDate = true
	for _, c := range r.peerContacts {
		r.peersAreUpToDate = r.peersAreUpToDate && !r.peerLacksChanges(c)
	}

	if r.peersAreUpToDate {
		r.host.OnCaughtUp()
	}
}

func (r *Roll) updatePeerContacts() {
	contacts := make(map[string]*peerContact, len(r.peerContacts))
	for p := range r.host.PeerInfos {
		c := r.updateContact(p)
		contacts[p.Name] = c

		if r.joinedAt == 0 && p.State == gossip.Reachable {
			r.joinedAt = r.host.Now()
			r.joinWaitDeadline = 0
		}

		// The exit of an earlier process must not end the entry of a later one.
		if e := r.entryByName(p.Name); e != nil && !e.countsAsEmpty() && e.incarnation <= p.Incarnation.Epoch {
			e.wasConnected = e.wasConnected || (p.Routed() && e.incarnation == p.Incarnation.Epoch)
			r.recordExit(p, c, e)
		}
	}

	r.peerContacts = contacts
}

// updateContact updates and returns the roll's state for a peer. The state starts afresh after the
// peer has restarted or was disconnected.
func (r *Roll) updateContact(p peer.Info) *peerContact {
	connected := p.Routed() || (p.Linked() && p.State != gossip.Tombstoned)

	c := r.peerContacts[p.Name]
	lost := c != nil && c.isConnected && (!connected || c.incarnation != p.Incarnation)
	if lost {
		r.lostPeerCount++
	}
	if e := r.entryByName(p.Name); lost && e != nil && e.state == handedOver {
		r.localChangeCount++ // the peer has not notified the new nodes that it has never met
	}

	if c == nil || lost || c.incarnation != p.Incarnation {
		c = &peerContact{incarnation: p.Incarnation, hasRestarted: c != nil && c.incarnation != p.Incarnation}
	}

	c.isConnected = connected
	c.canExchange = p.State == gossip.Reachable
	r.observeProcess(p, c)

	// wasCutOff and Refusing describe the previous process of a peer that has returned, until it is
	// routed to.
	c.wasReportedDead = c.wasReportedDead || !p.Alive
	c.hasRestarted = c.hasRestarted && !p.Routed()
	hasReturned := c.hasRestarted || (c.wasReportedDead && p.Alive && p.Refusing)

	// Reads wait briefly for a joining node. One that is merely cut off does not count, or a
	// partition would delay them.
	joining := p.Alive && !p.Routed() && p.State != gossip.Tombstoned && (!r.wasCutOff(p) || hasReturned)
	if joining && !c.isJoining {
		c.joiningSince = r.host.Now()
	}
	c.isJoining = joining
	return c
}

// recordExit updates the entry e if the peer's process has ended. It marks each incarnation as dead
// only once, because a firewall can make a running node look dead. That node then corrects its
// entry, and must not be marked again.
func (r *Roll) recordExit(p peer.Info, c *peerContact, e *entry) {
	exited := p.State == gossip.Tombstoned

	switch {
	// The process has certainly ended, and its memory with it. If its handover has failed, a
	// stranded entry reports that.
	case exited && !e.hasDisk:
		r.setState(e, holdsNoEvents)
	case e.state == mayHoldEvents && !c.exitRecorded && (exited || (p.Refusing && !p.Routed())):
		c.exitRecorded = true
		if exited || r.config.HasSeenClose(p.Name) {
			r.setState(e, processEnded)
		} else {
			e.hasOnlyRefused = true
		}
	}
}

// endRefusingNodes marks the nodes as dead that have refused connections for Config.LeaveGrace.
// Until then, a firewall may be the cause. The entry must not change earlier, because a node that
// starts meanwhile could not tell it from that of a certain crash.
func (r *Roll) endRefusingNodes() {
	for i := range r.entries {
		e := &r.entries[i]
		if e.state != mayHoldEvents {
			continue
		}

		p := r.processes.get(e.name)
		hasCrashed := p != nil && p.hasCrashed()
		switch {
		case !e.hasOnlyRefused:
			// The nodes that have seen the refusals may all leave before that time, so those that
			// never met the process do it too.
			if hasCrashed && p.Incarnation == e.incarnation && !e.hasDisk && r.peerContacts[e.name] == nil {
				r.endAfterLeaveGrace(e, max(p.changedAt, e.learnedAt))
			}
		case hasCrashed:
			r.endAfterLeaveGrace(e, p.changedAt)
		// The process has corrected its record through another node.
		case p != nil && p.state == running && p.Incarnation == e.incarnation:
			e.hasOnlyRefused = false
		// Results about sessions do not wait for the process either.
		default:
			r.setState(e, processEnded)
		}
	}
}

func (r *Roll) endAfterLeaveGrace(e *entry, since int64) {
	if r.deadlineHasPassed(since + int64(r.config.LeaveGrace)) {
		r.setState(e, processEnded)
		e.changedAt = since // expireEntries must not wait for Config.LeaveGrace again
	}
}

// expireEntries marks the dead nodes without a disk as having no events once LeaveGrace has passed,
// and removes expired entries. These changes need no exchange, because all nodes make them at the
// same time.
func (r *Roll) expireEntries() {
	for i := range r.entries {
		e := &r.entries[i]
		if e.state != processEnded || e.hasDisk {
			continue
		}

		if due := e.changedAt + int64(r.config.LeaveGrace); r.deadlineHasPassed(due) {
			e.state = holdsNoEvents
			e.changedAt = due
			r.revision++
		}
	}

	r.entries = slices.DeleteFunc(r.entries, func(e entry) bool {
		return r.mayExpire(&e) && r.deadlineHasPassed(r.expiresAt(&e))
	})
}

// deadlineHasPassed reports whether the time at has been reached. If not, it schedules a refresh
// for that time.
func (r *Roll) deadlineHasPassed(at int64) bool {
	if r.host.Now() >= at {
		return true
	}
	r.nextRefreshAt = machine.EarlierDeadline(r.nextRefreshAt, at)
	return false
}
