package worker

import (
	"maps"

	"kleeblatt/internal/session"
)

// minGrantsToPrune is the number of a session's records below which grantRecords removes none.
const minGrantsToPrune = 16

// grantRecords remembers the facts about grants that the sessions' other state does not show, so
// that they can be authorized again. Only sessions whose role has rules or an authorizer have
// records.
//
// A record is not removed when its holding ends. A new holding with the same id overwrites it, and
// obsolete records are pruned whenever a session's records have doubled.
type grantRecords struct {
	bySlot map[uint32]*sessionGrants
	worker *Worker
}

type sessionGrants struct {
	// the holdings that an authorizer has allowed, with session.Grant.Options
	optionsByHolding map[session.Holding]string
	readsByCallID    map[uint64]session.Permission // the permission that each pending read needs
	deniedRequests   map[session.Grant]struct{}    // the grants of pending requests that a recheck has denied
	pruneAtSize      int
}

// recordsOf returns a session's records, and creates them if necessary.
func (r *grantRecords) recordsOf(slot uint32) *sessionGrants {
	s := r.bySlot[slot]
	if s == nil {
		s = &sessionGrants{optionsByHolding: map[session.Holding]string{}}
		r.bySlot[slot] = s
	}
	return s
}

// setOrigin records how a holding that the session has just gained was authorized.
func (r *grantRecords) setOrigin(slot uint32, h session.Holding, origin session.GrantOrigin) {
	if origin.ByAuthorizer {
		r.recordsOf(slot).optionsByHolding[h] = origin.Options
		r.maybePrune(slot)
	} else if s := r.bySlot[slot]; s != nil {
		delete(s.optionsByHolding, h)
	}
}

// originOf returns how a holding was authorized.
func (r *grantRecords) originOf(slot uint32, h session.Holding) (origin session.GrantOrigin) {
	if s := r.bySlot[slot]; s != nil {
		origin.Options, origin.ByAuthorizer = s.optionsByHolding[h]
	}
	return origin
}

// addRead records a call that reads the events of a topic. Its result can include events that are
// published after the call.
func (r *grantRecords) addRead(slot uint32, callID uint64, p session.Permission) {
	s := r.recordsOf(slot)
	if s.readsByCallID == nil {
		s.readsByCallID = map[uint64]session.Permission{}
	}
	s.readsByCallID[callID] = p
	r.maybePrune(slot)
}

// readsOf returns the recorded reads of a session, some of which may have ended.
func (r *grantRecords) readsOf(slot uint32) map[uint64]session.Permission {
	if s := r.bySlot[slot]; s != nil {
		return s.readsByCallID
	}
	return nil
}

// denyRequests makes the session's pending requests for a grant fail, until the grant is made
// again.
func (r *grantRecords) denyRequests(slot uint32, g session.Grant) {
	s := r.recordsOf(slot)
	if s.deniedRequests == nil {
		s.deniedRequests = map[session.Grant]struct{}{}
	}
	s.deniedRequests[g] = struct{}{}
	r.maybePrune(slot)
}

// allowRequests undoes denyRequests.
func (r *grantRecords) allowRequests(slot uint32, g session.Grant) {
	if s := r.bySlot[slot]; s != nil {
		delete(s.deniedRequests, g)
	}
}

func (r *grantRecords) isRequestDenied(slot uint32, g session.Grant) bool {
	s := r.bySlot[slot]
	if s == nil {
		return false
	}
	_, isDenied := s.deniedRequests[g]
	return isDenied
}

func (s *sessionGrants) size() int {
	return len(s.optionsByHolding) + len(s.readsByCallID) + len(s.deniedRequests)
}

// maybePrune removes the obsolete records of a session that has enough records to pay for the
// search.
func (r *grantRecords) maybePrune(slot uint32) {
	s := r.bySlot[slot]
	if s.size() < max(s.pruneAtSize, minGrantsToPrune) {
		return
	}

	isHeld := map[session.Holding]bool{}
	for _, g := range r.worker.authorization.rechecks.heldGrants(slot) {
		isHeld[g.Holding] = true
	}
	maps.DeleteFunc(s.optionsByHolding, func(h session.Holding, _ string) bool { return !isHeld[h] })
	maps.DeleteFunc(s.readsByCallID, func(id uint64, _ session.Permission) bool {
		return !isHeld[session.Holding{Kind: session.PendingRead, ID: id}]
	})

	if len(s.deniedRequests) > 0 {
		isRequested := map[session.Grant]bool{}
		for _, g := range r.worker.authorization.rechecks.requestedGrants(slot) {
			isRequested[g.Grant] = true
		}
		maps.DeleteFunc(s.deniedRequests, func(g session.Grant, _ struct{}) bool { return !isRequested[g] })
	}

	s.pruneAtSize = 2 * max(len(isHeld), s.size())
}
