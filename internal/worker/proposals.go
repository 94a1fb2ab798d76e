package worker

import (
	"slices"

	"kleeblatt/broker/history"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// proposal is a change of the tables that waits for InProposalResult.
type proposal struct {
	proposalID         uint64
	op                 route.Op
	subscriptionKey    proposalKey               // identifies the subscription; zero for other changes
	waitingRequests    []waitingRequest          // the requests that get the response; exactly one for a registration
	earlyCalls         []*callAwaitingRegistered // the calls that are queued until the callee has received REGISTERED
	history            *history.Log
	requiredRetain     *pendingRequiredRetain
	realm              *route.Realm // the realm, which is pinned so that it is not freed while the proposal is pending
	reservedTableBytes int          // the memory that is reserved for this change in the budget of the tables
}

// waitingRequest is a client's request that waits for a proposal's result. The client's session may
// end before the result arrives.
type waitingRequest struct {
	slot      uint32
	sessionID uint64
	requestID uint64
	role      *route.Role // the role under which the request was authorized
	claims    auth.Claims // the session's claims when the request was authorized
	origin    grantOrigin // how the request was authorized
	isDenied  bool        // a recheck has denied the grant; set only while it revokes the holdings

	// the token renewal that replaces these claims; set only while the renewal checks the session's
	// subscriptions and registrations
	tokenRenewal *tokenRenewal

	wantsRetained        bool // the SUBSCRIBE has the option get_retained
	wantsCorrections     bool // the SUBSCRIBE has the option x_corrections
	wantsKeep            bool // the SUBSCRIBE has the option x_keep
	startsEarly          bool // a kept SUBSCRIBE has the option x_early, and no barrier
	isEarlyResponse      bool // the response is the first of two; see recovery_early.go
	earlyAwaitsNearPeers bool // awaitsNearPeers for that first response
	needsOwnConfirmation bool // if the subscription is kept, it must not start with events that are in transit
	awaitsNearPeers      bool // the response waits until the near peers have applied the request
	respondsLate         bool // the REGISTER has the options concurrency and x_late_response
	newestIntervalMillis uint32
}

// proposalKey identifies a subscription, so that several requests for it can share a proposal.
type proposalKey struct {
	realmIndex int
	match      wamp.Match
	uri        string
}

// proposals holds the routing table changes that a worker has sent to the cluster loop and that are
// not applied yet. Unsubscribe and unregister operations are not tracked, because no client waits
// for them.
type proposals struct {
	lastID           uint64
	byID             map[uint64]*proposal
	byKey            map[proposalKey]subscriptionProposals
	reusableProposal *proposal                  // a completed proposal for reuse
	bySlot           map[uint32]pendingRequests // the pending requests of each session
}

// subscriptionProposals tracks the pending proposals of one subscription.
type subscriptionProposals struct {
	count            int
	joinableProposal *proposal // the proposal that further requests may join, or nil
}

func (p *proposals) init() {
	p.byID = map[uint64]*proposal{}
	p.byKey = map[proposalKey]subscriptionProposals{}
	p.bySlot = map[uint32]pendingRequests{}
}

// joinableProposal returns the pending proposal that a new request for the subscription may join,
// or nil.
func (p *proposals) joinableProposal(k proposalKey) *proposal { return p.byKey[k].joinableProposal }

// isPending reports whether the subscription has a pending proposal.
func (p *proposals) isPending(k proposalKey) bool { return p.byKey[k].count > 0 }

// openProposal creates a proposal, and reserves the memory of its table entry until the cluster
// loop has charged that memory. The caller must already hold a reference to the realm (Realm.Pin),
// and the proposal adds its own.
func (w *Worker) openProposal(realm *route.Realm, k proposalKey, op route.Op) *proposal {
	p := w.proposals.open(k, op)
	switch op.Kind {
	case route.OpSubscribe:
		p.reservedTableBytes = route.InterestCost(op.Realm, op.Match, op.URI)
	case route.OpJoinRoom:
		p.reservedTableBytes = membershipTableBytes(roomName{op.Realm, op.URI}, op.Element)
	case route.OpRegister:
		p.reservedTableBytes = route.RegistrationCost(op.Realm, op.Match, op.URI)
	}

	p.realm = realm
	realm.Pin()
	w.config.Realms.ChargeTables(realm, p.reservedTableBytes)
	return p
}

// open creates a proposal. The key k is used only if op is a subscription.
func (p *proposals) open(k proposalKey, op route.Op) *proposal {
	p.lastID++
	x := p.reusableProposal
	p.reusableProposal = nil
	if x == nil {
		x = new(proposal)
	}

	x.proposalID = p.lastID
	x.op = op
	x.subscriptionKey = k
	p.byID[x.proposalID] = x

	if op.Kind == route.OpSubscribe {
		all := p.byKey[k]
		all.count++
		// A proposal with x_barrier or x_keep takes longer, so other requests must not join it.
		if op.Barrier == 0 && !op.Keep {
			all.joinableProposal = x
		}
		p.byKey[k] = all
	}
	return x
}

// take removes and returns the proposal with that token, or returns nil.
func (p *proposals) take(token uint64) *proposal {
	x := p.byID[token]
	delete(p.byID, token)
	if x == nil || x.op.Kind != route.OpSubscribe {
		return x
	}

	all := p.byKey[x.subscriptionKey]
	all.count--
	if all.joinableProposal == x {
		all.joinableProposal = nil
	}
	if all.count > 0 {
		p.byKey[x.subscriptionKey] = all
	} else {
		delete(p.byKey, x.subscriptionKey)
	}
	return x
}

// saveForReuse saves the memory of a completed proposal for the next proposal, unless it had more
// than one waiter.
func (p *proposals) saveForReuse(x *proposal) {
	if cap(x.waitingRequests) <= 1 {
		*x = proposal{waitingRequests: x.waitingRequests[:0]}
		p.reusableProposal = x
	}
}

// onProposalApplied handles the outcome of a proposal.
func (w *Worker) onProposalApplied(in *Input) {
	p := w.proposals.take(in.Token)
	if p == nil {
		return
	}

	w.config.Realms.ChargeTables(p.realm, -p.reservedTableBytes)
	if route.Limit(in.Level) == route.LimitBarriers {
		w.stats.Limited[route.LimitBarriers]++
	}

	switch p.op.Kind {
	case route.OpSubscribe:
		w.onSubscribeApplied(p, in)
	case route.OpJoinRoom:
		w.onJoinApplied(p, in.ID, in.Err)
	case route.OpSetPresenceState:
		w.onPresenceStateApplied(p, in.ID, in.Err)
	case route.OpAwaitKeptSubscriptionsApplied:
		w.onResumeSubscriptionsKept(&p.waitingRequests[0])
	case route.OpTestamentDue:
		w.testaments.publishUnlessSuperseded(p.realm, p.op)
	case route.OpRetain:
		w.onRetainApplied(p, route.Limit(in.Level))
	default:
		w.onRegisterApplied(p, in)
		w.deliverEarlyCalls(p)
	}

	p.realm.Unpin()
	w.proposals.saveForReuse(p)
}

// withdrawPendingRegistrations withdraws the pending REGISTERs of a session that is ending, oldest
// first.
func (w *Worker) withdrawPendingRegistrations(slot uint32) {
	s := &w.sessions.sessions[slot]
	pending := w.proposals.bySlot[slot]
	delete(w.proposals.bySlot, slot)
	if pending.registrations == 0 {
		return
	}

	var tokens []uint64
	for token, p := range w.proposals.byID {
		if p.op.Kind == route.OpRegister && p.waitingRequests[0].slot == slot &&
			p.waitingRequests[0].sessionID == s.id {
			tokens = append(tokens, token)
		}
	}
	slices.Sort(tokens)

	for _, token := range tokens {
		op := w.proposals.byID[token].op
		op.Kind = route.OpCancelRegister
		w.proposeTableChange(op, 0)
	}
}

// parseBarrierOption reads Options.x_barrier, in milliseconds.
func parseBarrierOption(o *codec.Options) (uint32, bool) {
	if o.Has&codec.OptBarrier == 0 {
		return 0, true
	}
	return uint32(min(o.Barrier, maxBarrierMillis)), o.Barrier <= maxBarrierMillis
}

// defaultBarrierMillis returns the timeout of the realm's barrier in milliseconds, or 0 if the
// request has x_barrier. The client has not asked for that barrier, so it never causes a refusal:
// too many pending requests pause the session instead.
func defaultBarrierMillis(realm *route.Realm, o *codec.Options) uint32 {
	if o.Has&codec.OptBarrier != 0 {
		return 0
	}
	return realm.BarrierMillis
}

// isSessionOpen reports whether the session that made the request is still open.
func (w *Worker) isSessionOpen(q *waitingRequest) bool {
	s := &w.sessions.sessions[q.slot]
	return s.state == stateOpen && s.id == q.sessionID
}
