package worker

import (
	"maps"

	"kleeblatt/internal/wamp/codec"
)

// grant is a permission, with the options of the request that needed it.
type grant struct {
	permission
	// options is a MessagePack dict, as an authorizer gets it in a realm that imitates Crossbar. It
	// is "" if the authorizer gets only the match policy.
	options string
}

// authorizerOptions returns the last argument of the authorizer for this grant.
func (g grant) authorizerOptions() any {
	if g.options == "" {
		return matchOption(g.match)
	}
	return codec.EncodedValue(g.options)
}

// grantOrigin describes how a request was authorized. The zero value means that no authorizer was
// involved.
type grantOrigin struct {
	byAuthorizer bool
	options      string // see grant.options
}

// holdingKind is the type of a holding.
type holdingKind uint8

const (
	heldSubscription holdingKind = iota + 1 // a subscription or a presence membership; holding.id is its id
	heldRegistration                        // holding.id is the registration id
	heldTestament                           // holding.id is the testament's sort key
	pendingRead                             // a call that reads past events; holding.id is the call id
	pendingRequest                          // a SUBSCRIBE or REGISTER that has no response yet; holding.id is 0
)

// holding identifies something that a session holds or waits for, and that depends on a grant.
type holding struct {
	kind holdingKind
	id   uint64
}

// heldGrant is a holding with the grant that it depends on.
type heldGrant struct {
	holding
	grant
	byAuthorizer bool
}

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
	optionsByHolding map[holding]string    // the holdings that an authorizer has allowed, with grant.options
	readsByCallID    map[uint64]permission // the permission that each pending read needs
	deniedRequests   map[grant]struct{}    // the grants of pending requests that a recheck has denied
	pruneAtSize      int
}

// recordsOf returns a session's records, and creates them if necessary.
func (r *grantRecords) recordsOf(slot uint32) *sessionGrants {
	s := r.bySlot[slot]
	if s == nil {
		s = &sessionGrants{optionsByHolding: map[holding]string{}}
		r.bySlot[slot] = s
	}
	return s
}

// setOrigin records how a holding that the session has just gained was authorized.
func (r *grantRecords) setOrigin(slot uint32, h holding, origin grantOrigin) {
	if origin.byAuthorizer {
		r.recordsOf(slot).optionsByHolding[h] = origin.options
		r.maybePrune(slot)
	} else if s := r.bySlot[slot]; s != nil {
		delete(s.optionsByHolding, h)
	}
}

// originOf returns how a holding was authorized.
func (r *grantRecords) originOf(slot uint32, h holding) (origin grantOrigin) {
	if s := r.bySlot[slot]; s != nil {
		origin.options, origin.byAuthorizer = s.optionsByHolding[h]
	}
	return origin
}

// addRead records a call that reads the events of a topic. Its result can include events that are
// published after the call.
func (r *grantRecords) addRead(slot uint32, callID uint64, p permission) {
	s := r.recordsOf(slot)
	if s.readsByCallID == nil {
		s.readsByCallID = map[uint64]permission{}
	}
	s.readsByCallID[callID] = p
	r.maybePrune(slot)
}

// readsOf returns the recorded reads of a session, some of which may have ended.
func (r *grantRecords) readsOf(slot uint32) map[uint64]permission {
	if s := r.bySlot[slot]; s != nil {
		return s.readsByCallID
	}
	return nil
}

// denyRequests makes the session's pending requests for a grant fail, until the grant is made
// again.
func (r *grantRecords) denyRequests(slot uint32, g grant) {
	s := r.recordsOf(slot)
	if s.deniedRequests == nil {
		s.deniedRequests = map[grant]struct{}{}
	}
	s.deniedRequests[g] = struct{}{}
	r.maybePrune(slot)
}

// allowRequests undoes denyRequests.
func (r *grantRecords) allowRequests(slot uint32, g grant) {
	if s := r.bySlot[slot]; s != nil {
		delete(s.deniedRequests, g)
	}
}

func (r *grantRecords) isRequestDenied(slot uint32, g grant) bool {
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

	isHeld := map[holding]bool{}
	for _, g := range r.worker.authorization.rechecks.heldGrants(slot) {
		isHeld[g.holding] = true
	}
	maps.DeleteFunc(s.optionsByHolding, func(h holding, _ string) bool { return !isHeld[h] })
	maps.DeleteFunc(s.readsByCallID, func(id uint64, _ permission) bool { return !isHeld[holding{pendingRead, id}] })

	if len(s.deniedRequests) > 0 {
		isRequested := map[grant]bool{}
		for _, g := range r.worker.authorization.rechecks.requestedGrants(slot) {
			isRequested[g.grant] = true
		}
		maps.DeleteFunc(s.deniedRequests, func(g grant, _ struct{}) bool { return !isRequested[g] })
	}

	s.pruneAtSize = 2 * max(len(isHeld), s.size())
}
