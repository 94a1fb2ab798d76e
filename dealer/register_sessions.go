package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

func (r *registration) tableBytes(realm *route.Realm) int {
	return route.RegistrationCost(realm.Name, r.match, r.uri)
}

func (r *registration) permission() session.Permission {
	return session.Permission{Action: auth.Register, Match: r.match, URI: wamp.PublicProcedure(r.uri)}
}

// TableBytesOf returns the estimated memory of a session's registrations in the tables.
func (d *Dealer) TableBytesOf(slot uint32) (bytes int) {
	s := &d.core.Sessions.BySlot[slot]
	for at := s.FirstRegistrationIndex; at != 0; at = d.registrations.byIndex[at].nextIndexInSession {
		bytes += d.registrations.byIndex[at].tableBytes(s.Realm)
	}
	return bytes
}

// DescribeRegistrations returns up to limit registrations of a session.
func (d *Dealer) DescribeRegistrations(slot uint32, limit int) (list []session.SubscriptionOrRegistration) {
	s := &d.core.Sessions.BySlot[slot]
	index := s.Realm.Cell.Load().Dealer
	abandoned := d.countAbandoned(slot)
	first := s.FirstRegistrationIndex
	for at := first; at != 0 && len(list) < limit; at = d.registrations.byIndex[at].nextIndexInSession {
		own := &d.registrations.byIndex[at]
		held := session.SubscriptionOrRegistration{URI: own.uri, Match: own.match}
		held.Abandoned = abandoned[own.id]
		held.Skipped = own.isSkipped()
		if shared := index.Get(procedures.Key{Match: own.match, Procedure: own.uri}); shared != nil {
			held.Invoke = shared.Invoke
		}
		list = append(list, held)
	}
	return list
}

// CalleeState returns how many places of a registration's concurrency limit are held by handlers
// whose calls have ended, and whether the callee is skipped because it fails.
func (d *Dealer) CalleeState(session, registration uint64) (abandoned int, isSkipped bool) {
	slot, ok := d.core.Sessions.ByID.Get(session)
	if !ok {
		return 0, false
	}
	x := d.registrations.get(slot, registration)
	if x == nil {
		return 0, false
	}
	return d.countAbandoned(slot)[registration], x.isSkipped()
}

// countAbandoned returns the number of a session's abandoned invocations by registration id.
func (d *Dealer) countAbandoned(slot uint32) map[uint64]int {
	invocations := d.openInvocations
	if invocations.Abandoned() == 0 {
		return nil
	}

	counts := map[uint64]int{}
	invocations.EachOfSession(inflight.Slot(slot), func(v *inflight.Invocation) bool {
		if v.Abandoned {
			counts[v.Registration]++
		}
		return true
	})
	return counts
}

// DetachRegistrations removes the registrations of an ended session from the dealer, and returns
// the operations that remove them from the tables.
func (d *Dealer) DetachRegistrations(slot uint32) (ops []route.Op) {
	s := &d.core.Sessions.BySlot[slot]
	for s.FirstRegistrationIndex != 0 {
		removed := d.removeRegistration(s, &d.registrations.byIndex[s.FirstRegistrationIndex])
		ops = append(ops, route.Op{
			Kind:    route.OpUnregister,
			Realm:   s.Realm.Name,
			Match:   removed.match,
			URI:     removed.uri,
			Session: s.ID,
		})
	}
	return ops
}

// Tidy frees the table of registrations if it was large and is empty.
func (d *Dealer) Tidy() {
	if r := &d.registrations; len(r.indexByKey) == 0 && topics.MostlyFree(uint32(len(r.byIndex)), 0) {
		*r = registrations{failing: r.failing}
	}
}

// RegistrationsOf returns the ids of a session's registrations.
func (d *Dealer) RegistrationsOf(slot uint32) (ids []uint64) {
	first := d.core.Sessions.BySlot[slot].FirstRegistrationIndex
	for at := first; at != 0; at = d.registrations.byIndex[at].nextIndexInSession {
		ids = append(ids, d.registrations.byIndex[at].id)
	}
	return ids
}

// ProcedureOfRegistration returns the procedure of a registration, if the session holds it.
func (d *Dealer) ProcedureOfRegistration(slot uint32, id uint64) (k procedures.Key, isHeld bool) {
	x := d.registrations.get(slot, id)
	if x == nil {
		return k, false
	}
	return procedures.Key{Match: x.match, Procedure: x.uri}, true
}

// PermissionOfRegistration returns the permission that a session's registration needs.
func (d *Dealer) PermissionOfRegistration(slot uint32, id uint64) session.Permission {
	return d.registrations.get(slot, id).permission()
}

// RevokeRegistration removes a session's registration, and notifies the callee.
func (d *Dealer) RevokeRegistration(slot uint32, id uint64, reason string) {
	op := d.unregister(&d.core.Sessions.BySlot[slot], d.registrations.get(slot, id))
	d.core.ProposeTableChange(op, 0)
	d.sendRegistrationRevoked(slot, id, reason)
}
