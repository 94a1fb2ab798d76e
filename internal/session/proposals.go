package session

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Proposal is a change of the tables that waits for InProposalResult.
type Proposal struct {
	ProposalID      uint64
	Op              route.Op
	SubscriptionKey ProposalKey      // identifies the subscription; zero for other changes
	WaitingRequests []WaitingRequest // the requests that get the response; exactly one for a registration
	Context         any              // what the proposer needs for the result, or nil

	Realm              *route.Realm // the realm, which is pinned so that it is not freed while the proposal is pending
	ReservedTableBytes int          // the memory that is reserved for this change in the budget of the tables
}

// WaitingRequest is a client's request that waits for a proposal's result. The client's session may
// end before the result arrives.
type WaitingRequest struct {
	Slot      uint32
	SessionID uint64
	RequestID uint64
	Role      *route.Role // the role under which the request was authorized
	Claims    auth.Claims // the session's claims when the request was authorized
	Origin    GrantOrigin // how the request was authorized
	IsDenied  bool        // a recheck has denied the grant; set only while it revokes the holdings

	// IsRenewal is set while a session's grants are checked against its new token. RenewalAllows
	// then holds the authorizer's decisions under the new claims.
	IsRenewal     bool
	RenewalAllows map[Permission]bool

	WantsRetained        bool // the SUBSCRIBE has the option get_retained
	WantsCorrections     bool // the SUBSCRIBE has the option x_corrections
	WantsKeep            bool // the SUBSCRIBE has the option x_keep
	StartsEarly          bool // a kept SUBSCRIBE has the option x_early, and no barrier
	IsEarlyResponse      bool // the response is the first of two; see broker/recovery_early.go
	EarlyAwaitsNearPeers bool // AwaitsNearPeers for that first response
	NeedsOwnConfirmation bool // if the subscription is kept, it must not start with events that are in transit
	AwaitsNearPeers      bool // the response waits until the near peers have applied the request
	RespondsLate         bool // the REGISTER has the options concurrency and x_late_response
	NewestIntervalMillis uint32
}

// ProposalKey identifies a subscription, so that several requests for it can share a proposal.
type ProposalKey struct {
	RealmIndex int
	Match      wamp.Match
	URI        string
}

// Proposals holds the routing table changes that a worker has sent to the cluster loop and that are
// not applied yet. Unsubscribe operations and the clean-up of a session are not tracked, because
// no request waits for them.
type Proposals struct {
	lastID           uint64
	ByID             map[uint64]*Proposal
	byKey            map[ProposalKey]subscriptionProposals
	reusableProposal *Proposal                  // a completed proposal for reuse
	BySlot           map[uint32]PendingRequests // the pending requests of each session
}

// subscriptionProposals tracks the pending proposals of one subscription.
type subscriptionProposals struct {
	count            int
	joinableProposal *Proposal // the proposal that further requests may join, or nil
}

func (p *Proposals) init() {
	p.ByID = map[uint64]*Proposal{}
	p.byKey = map[ProposalKey]subscriptionProposals{}
	p.BySlot = map[uint32]PendingRequests{}
}

// JoinableProposal returns the pending proposal that a new request for the subscription may join,
// or nil.
func (p *Proposals) JoinableProposal(k ProposalKey) *Proposal { return p.byKey[k].joinableProposal }

// IsPending reports whether the subscription has a pending proposal.
func (p *Proposals) IsPending(k ProposalKey) bool { return p.byKey[k].count > 0 }

// OpenProposal creates a proposal, and reserves the memory of its table entry until the cluster
// loop has charged that memory. The caller must already hold a reference to the realm (Realm.Pin),
// and the proposal adds its own.
func (c *Core) OpenProposal(realm *route.Realm, k ProposalKey, op route.Op) *Proposal {
	p := c.Proposals.open(k, op)
	switch op.Kind {
	case route.OpSubscribe:
		p.ReservedTableBytes = route.InterestCost(op.Realm, op.Match, op.URI)
	case route.OpJoinRoom:
		p.ReservedTableBytes = MembershipTableBytes(op.Realm, op.URI, op.Element)
	case route.OpRegister:
		p.ReservedTableBytes = route.RegistrationCost(op.Realm, op.Match, op.URI)
	}

	p.Realm = realm
	realm.Pin()
	c.Config.Realms.ChargeTables(realm, p.ReservedTableBytes)
	return p
}

// MembershipTableBytes returns the memory that a membership of a topic takes in the tables.
func MembershipTableBytes(realm, topic, element string) int {
	return route.MemberCost(len(element)) + route.RoomCost(realm, topic)
}

// open creates a proposal. The key k is used only if op is a subscription.
func (p *Proposals) open(k ProposalKey, op route.Op) *Proposal {
	p.lastID++
	x := p.reusableProposal
	p.reusableProposal = nil
	if x == nil {
		x = new(Proposal)
	}

	x.ProposalID = p.lastID
	x.Op = op
	x.SubscriptionKey = k
	p.ByID[x.ProposalID] = x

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

// Take removes and returns the proposal with that token, or returns nil.
func (p *Proposals) Take(token uint64) *Proposal {
	x := p.ByID[token]
	delete(p.ByID, token)
	if x == nil || x.Op.Kind != route.OpSubscribe {
		return x
	}

	all := p.byKey[x.SubscriptionKey]
	all.count--
	if all.joinableProposal == x {
		all.joinableProposal = nil
	}
	if all.count > 0 {
		p.byKey[x.SubscriptionKey] = all
	} else {
		delete(p.byKey, x.SubscriptionKey)
	}
	return x
}

// SaveForReuse saves the memory of a completed proposal for the next proposal, unless it had more
// than one waiter.
func (p *Proposals) SaveForReuse(x *Proposal) {
	if cap(x.WaitingRequests) <= 1 {
		*x = Proposal{WaitingRequests: x.WaitingRequests[:0]}
		p.reusableProposal = x
	}
}

// ParseBarrierOption reads Options.x_barrier, in milliseconds.
func ParseBarrierOption(o *codec.Options) (uint32, bool) {
	if o.Has&codec.OptBarrier == 0 {
		return 0, true
	}
	return uint32(min(o.Barrier, maxBarrierMillis)), o.Barrier <= maxBarrierMillis
}

// DefaultBarrierMillis returns the timeout of the realm's barrier in milliseconds, or 0 if the
// request has x_barrier. The client has not asked for that barrier, so it never causes a refusal:
// too many pending requests pause the session instead.
func DefaultBarrierMillis(realm *route.Realm, o *codec.Options) uint32 {
	if o.Has&codec.OptBarrier != 0 {
		return 0
	}
	return realm.BarrierMillis
}

// IsSessionOpen reports whether the session that made the request is still open.
func (c *Core) IsSessionOpen(q *WaitingRequest) bool {
	s := &c.Sessions.BySlot[q.Slot]
	return s.State == StateOpen && s.ID == q.SessionID
}
