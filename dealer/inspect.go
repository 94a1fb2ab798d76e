package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// CallsWith reports whether any call is in flight between this worker and the node, in either
// direction.
func (d *Dealer) CallsWith(node route.NodeSlot) bool {
	return d.outgoingCalls.OfNode(uint8(node))+d.openInvocations.OfNode(uint8(node)) > 0
}

// HasCalls reports whether a session is the caller or the callee of a call in flight.
func (d *Dealer) HasCalls(slot uint32) bool {
	return d.HasInvocations(slot) || d.outgoingCalls.Pending(inflight.Slot(slot)) > 0
}

// HasInvocations reports whether a session is the callee of a call in flight.
func (d *Dealer) HasInvocations(slot uint32) bool {
	return d.openInvocations.Pending(inflight.Slot(slot)) > 0
}

// CallIDsOf returns the ids of a session's calls, with or without the reads of resumable calls.
func (d *Dealer) CallIDsOf(slot uint32, withResumable bool) (ids []uint64) {
	d.outgoingCalls.EachOfSession(inflight.Slot(slot), func(c *inflight.Call) bool {
		if withResumable || !c.Resumable {
			ids = append(ids, c.ID)
		}
		return true
	})
	return ids
}

// RecordCount returns the number of calls and invocations, including the abandoned ones.
func (d *Dealer) RecordCount() int { return d.outgoingCalls.Len() + d.openInvocations.Len() }

// RunningInvocations returns the number of invocations whose caller waits for the response.
func (d *Dealer) RunningInvocations() int {
	return d.openInvocations.Len() - d.openInvocations.Abandoned()
}

// SetGauges sets the gauges of registrations, calls and invocations.
func (d *Dealer) SetGauges(s *session.Counters) {
	s.Registrations = len(d.registrations.indexByKey)
	s.CallsPending = d.outgoingCalls.Len()
	s.InvocationsAbandoned = d.openInvocations.Abandoned()
	s.InvocationsPending = d.RunningInvocations()
}

// RecentlySkippedCallees returns the sessions that calls are skipping because they fail.
func (d *Dealer) RecentlySkippedCallees(now int64) []uint64 {
	return d.registrations.failing.recentlySkipped(now)
}

// IsEmpty reports whether the dealer holds no state of any session.
func (d *Dealer) IsEmpty() bool {
	failing := &d.registrations.failing
	return len(d.registrations.indexByKey)+failing.suspectCount+len(failing.skipped)+d.openInvocations.Abandoned() == 0
}
