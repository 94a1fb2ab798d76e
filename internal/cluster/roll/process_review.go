package roll

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
)

// This file updates the process records from this node's own state, its peers and its disk.

// SetIncarnation sets the epoch of this node's gossip.Incarnation.
func (r *Roll) SetIncarnation(epoch uint64) {
	r.ownProcess.Incarnation = epoch
	r.correctOwnProcess()
}

// ReportDiscardedCopies reports that this node has dropped topics without a handover. The peers
// then compare their copies, and count that as a loss when they decide whether an absent node may
// be forgotten.
func (r *Roll) ReportDiscardedCopies() {
	r.ownProcess.discardCount++
	r.correctOwnProcess()
}

// PeerDiscardCount returns a number that increases when another node has called
// ReportDiscardedCopies.
func (r *Roll) PeerDiscardCount() uint64 { return r.peerDiscardCount }

// ForgottenCount returns how often this node has found that its peers had stopped waiting for its
// sessions.
func (r *Roll) ForgottenCount() uint64 { return r.forgottenCount }

// ForgottenFor returns how long this node had been forgotten when ForgottenCount last rose.
func (r *Roll) ForgottenFor() time.Duration { return r.forgottenFor }

// HasForgotten reports whether results about all nodes may have been complete without a process.
// That holds until the process has received this roll.
func (r *Roll) HasForgotten(name string, incarnation uint64) bool {
	p := r.processes.get(name)
	return p != nil && (p.state >= released || (p.state >= bypassed && p.Incarnation >= incarnation))
}

// MarkCrashedNodesBypassed records that access is being withdrawn without the crashed nodes. Only
// then does a node that a firewall has made look dead have to authorize its sessions again.
// Otherwise a node behind that firewall would impose that on all others.
func (r *Roll) MarkCrashedNodesBypassed() {
	r.refresh()
	for i := range r.processes.records {
		p := &r.processes.records[i]

		// Half of the time leaves a margin for the nodes that have noticed the crash earlier.
		if p.state == crashed && r.host.Now() >= p.changedAt+int64(r.config.LeaveGrace/2) {
			crashedAt := p.changedAt
			r.advanceProcess(p, bypassed)
			// Config.LeaveGrace still counts from the crash.
			p.changedAt = crashedAt
		}
	}
}

func (r *Roll) correctOwnProcess() {
	own := r.ownProcess
	p := r.processes.get(own.Name)
	isOfOtherProcess := p == nil || p.Process != own.Process

	switch {
	// The record describes another process, or claims something that is not true of this one. Only
	// a new epoch can take that back.
	case isOfOtherProcess || p.state != running || p.isReplaced || p.discardCount > own.discardCount:
		if r.HasForgotten(own.Name, own.Incarnation) {
			r.forgottenCount++
			r.forgottenFor = time.Duration(r.host.Now() - p.changedAt)
		}
		r.processes.putRunning(own, r.host.Now())
	case p.discardCount < own.discardCount:
		// A higher epoch would hide it from this node if it has been forgotten meanwhile.
		p.discardCount = own.discardCount
	default:
		return
	}

	r.localChangeCount++
	r.needsRefresh = true
}

// ProcessRevision returns a number that changes with the result of EncodeProcesses.
func (r *Roll) ProcessRevision() uint64 { return r.processes.revision }

// EncodeProcesses encodes the process records for the data directory.
func (r *Roll) EncodeProcesses() []byte { return r.processes.appendEncoded(nil, r.host.Now()) }

// LoadProcesses merges the output of EncodeProcesses from an earlier run, and reports whether it is
// valid.
func (r *Roll) LoadProcesses(encoded []byte) bool { return r.mergeProcesses(encoded, true) }

func (r *Roll) mergeProcesses(encoded []byte, isFromDisk bool) bool {
	records, ok := parseProcessRecords(encoded, r.host.Now())
	if !ok {
		return false
	}

	for _, p := range records {
		known := r.processes.get(p.Name)
		if known != nil {
			// supersedes ignores the proof, so whichever version wins has to carry it.
			r.mergeProofs(known, &p)
		}
		if known != nil && !p.supersedes(known) {
			continue
		}

		if known != nil && p.discardCount > known.discardCount {
			r.peerDiscardCount++
		}
		if info, isPeer := r.host.PeerInfo(p.Name); isPeer && info.Routed() && p.state != running {
			r.localChangeCount++ // the process may be running, and only it can correct its record
		}
		if known != nil && p.showsReturnOf(known) {
			r.localChangeCount++ // the nodes that the process has not reached yet must wait for it again too
		}

		p.isFromDisk = isFromDisk
		r.processes.put(p)
		r.needsRefresh = true
	}

	if !r.isRetired {
		r.correctOwnProcess()
	}
	return true
}

// observeProcess applies the state of a peer to its record. Like recordExit, it marks each
// incarnation as crashed only once.
func (r *Roll) observeProcess(info peer.Info, c *peerContact) {
	p := r.processes.get(info.Name)
	if (info.Routed() || info.Unrouted) && isRecordOutdated(p, info) {
		r.processes.putRunning(processRecord{
			Process:          Process{info.Name, info.Incarnation.Epoch},
			hasGeneratedName: info.HasGeneratedName,
		}, r.host.Now())
		p = r.processes.get(info.Name)
	}

	switch {
	// What this node observes of an earlier process must not change the record of a later one.
	case p == nil || p.Incarnation > info.Incarnation.Epoch:
		return
	case info.Routed():
		p.isFromDisk = false
		r.withdrawProof(p)
	case info.State == gossip.Tombstoned:
		r.advanceProcess(p, stopped)
	case info.Refusing && !c.crashRecorded:
		c.crashRecorded = true
		if r.advanceProcess(p, crashed) && info.Unrouted && !p.isReplaced {
			p.changedAt = info.HiddenAt // Config.LeaveGrace counts from then
		}
	}
}

// isRecordOutdated reports whether this node has to write the record of a peer that it has been
// connected to. p may be nil.
func isRecordOutdated(p *processRecord, info peer.Info) bool {
	// A forgotten name is left for the process to correct, because that is how it learns that it
	// was forgotten.
	return p == nil || (p.Incarnation < info.Incarnation.Epoch && p.state < released)
}

// advanceProcess moves the record of another node to a state, and reports whether that is a later
// one.
func (r *Roll) advanceProcess(p *processRecord, s processState) bool {
	if s <= p.state {
		return false
	}

	p.endedBeforeRelease = s == released && p.state != running
	p.state = s
	p.isReplaced = p.isReplaced && s < released
	if !p.isReplaced {
		p.changedAt = r.host.Now()
	}

	r.announceProcessChange()
	return true
}

func (r *Roll) announceProcessChange() {
	r.processes.revision++
	r.localChangeCount++
	r.needsRefresh = true
}

// MarkSavedPeerEnded reports that the address which this node has saved for a peer in an earlier
// run refuses connections or, if isReplaced is true, belongs to another node. That proves nothing
// about a later process, which may have another address.
func (r *Roll) MarkSavedPeerEnded(name string, isReplaced bool) {
	switch p := r.processes.get(name); {
	case p == nil || !p.isFromDisk || !r.isAbsent(name):
		return
	case isReplaced || p.hasGeneratedName:
		r.advanceProcess(p, stopped)
	case r.advanceProcess(p, crashed) && !p.isReplaced:
		p.changedAt -= int64(r.config.LeaveGrace) // this node knows none of its sessions
	}
}
