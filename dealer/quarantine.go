package dealer

import "kleeblatt/dealer/inflight"

// FailQuarantinedCalls ends the calls to and from a peer that were authorized by outdated
// decisions.
func (d *Dealer) FailQuarantinedCalls(peer uint8) {
	var callIDs []uint64 // collected first, because the end of one call can end others
	var origins []inflight.Origin
	for slot := range d.core.Sessions.BySlot {
		if d.core.Quarantine.Spares(uint32(slot)) {
			continue
		}
		d.outgoingCalls.EachOfSession(inflight.Slot(slot), func(c *inflight.Call) bool {
			if c.Node == peer {
				callIDs = append(callIDs, c.ID)
			}
			return true
		})
	}
	d.openInvocations.EachOfNode(peer, func(v *inflight.Invocation) bool {
		if !d.core.Quarantine.Spares(uint32(v.Callee)) {
			origins = append(origins, v.Origin)
		}
		return true
	})

	for _, id := range callIDs {
		if c := d.outgoingCalls.FindByID(id); c != nil {
			saved := *c
			d.outgoingCalls.Close(c)
			d.failLostCall(saved)
		}
	}
	for _, o := range origins {
		if v := d.openInvocations.FindByOrigin(peer, o.Worker, o.Call); v != nil {
			saved := *v
			d.openInvocations.Close(v)
			d.interruptLostInvocation(saved)
		}
	}
}
