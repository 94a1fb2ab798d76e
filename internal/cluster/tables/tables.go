package tables

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"hash"

	"kleeblatt/internal/base/pagedarray"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

const hybridClockCounterBits = route.HybridClockCounterBits

// Config configures Tables.
type Config struct {
	NodeName string
	// Key is the cluster's secret, from which subscription and registration ids are derived. It is
	// the same on all nodes.
	Key    []byte
	Realms *route.Realms
	// IDMax is the largest subscription or registration id that may be derived, or 0 for
	// wamp.MaxID. The simulator lowers it to provoke collisions.
	IDMax uint64
}

// EffectKind is the type of an Effect. The comments list the fields that each kind uses.
type EffectKind uint8

const (
	TxPropose EffectKind = iota + 1 // pass the change in Op to the Replicator, then call Applied or Refused with Token
	// TxProposalResult sends a worker the outcome of its proposal as InProposalResult, after
	// Commit. It uses Worker, Token, ID and Err.
	TxProposalResult
	// TxBarrier asks the caller to call Barrier with Token once all reachable nodes have the
	// changes proposed so far, or at the latest after the duration in Wait.
	TxBarrier
	// TxRefuseClaim tells the peer in Node that this node objects to its tentative registration in
	// Op.Element. The objection must be sent before the acknowledgement of that registration.
	TxRefuseClaim
	// TxRegistrationRevoked notifies the worker of Session, after Commit, that registration ID was
	// revoked for the reason Err (InRegistrationRevoked).
	TxRegistrationRevoked
	TxReportConflict // log the resolved registration conflict in Conflict, and publish its meta event
	TxClockAhead     // log that the clock of Node is ahead by Wait milliseconds
	// TxNotifyTakeover notifies the peer in Node that a local session has taken over the peer's
	// registration in Op.Element.
	TxNotifyTakeover
	// TxLogNotRetained logs that an event of Topic in Realm was not retained, or was dropped,
	// because of Limit.
	TxLogNotRetained
	// TxPrematureTestament notifies the worker of Session that other nodes have published the
	// session's testament ID although the session is still open (InPrematureTestament).
	TxPrematureTestament
	// TxRetainedMissed notifies the workers that subscribers of Topic in Realm may have missed a
	// retained event (InRetainedMissed).
	TxRetainedMissed
)

// Effect is an action that the caller must execute. Effects must be executed in order.
type Effect struct {
	Kind     EffectKind // determines which other fields are set; see the EffectKind constants
	Worker   uint8
	Limit    route.Limit // the limit that refused a change or a retained event
	Node     route.NodeSlot
	Token    uint64 // identifies the proposal or barrier that the effect belongs to
	ID       uint64
	Session  uint64
	Wait     int64  // a duration in milliseconds
	Err      string // an error URI, or ""
	Op       SetChange
	Conflict *Conflict
	Realm    string
	Topic    string
}

// Tables is the only writer of a node's routing index. It belongs to the cluster loop.
//
// Edits accumulate until Commit publishes them as snapshots. The caller must call Commit before it
// passes TxProposalResult to a worker. Otherwise a client could receive SUBSCRIBED or REGISTERED
// before messages are routed to it.
//
// Changes of one subscription or registration are serialized: while the Replicator has one, later
// changes of the same key wait. Each registration is therefore checked for conflicts against all
// earlier ones.
type Tables struct {
	nodeName                   string
	replicatorDecidesConflicts func(wamp.Invoke) bool // nil without a Replicator
	realms                     *route.Realms
	entryIDHMAC                hash.Hash
	macBuf                     []byte

	draftSnapshots  []route.Snapshot // each realm's tables including uncommitted edits, by realm index
	draftIsDirty    []bool           // whether each realm's draft has uncommitted edits
	dirtyRealms     []int            // the indexes for which draftIsDirty is set
	editBatchNumber uint64           // numbers the batches of edits between commits, see topics.Index.Publish

	changesInFlight     map[tableKey]*pendingChange
	changesByProposalID map[uint64]*pendingChange
	// spareChange is a completed pendingChange that can be reused. One is usually enough, because
	// gossip applies changes at once.
	spareChange    *pendingChange
	lastProposalID uint64
	hybridClock    uint64 // the latest value of the route.HybridClock that the tables have issued or observed

	unroutedNodes  topics.NodeSet // the nodes that are no longer routed to, and whose elements are being removed
	vacancies      vacancies
	interestCounts [topics.MaxNodes]int // the number of subscriptions in which each node has subscribers

	// subscriptionsByID and registrationsByID index the entries by id, for queries. Ids are unique
	// across both kinds and all realms.
	subscriptionsByID     pagedarray.Map[*topics.Entry]
	registrationsByID     map[uint64]*procedures.Registration
	peakRegistrationCount int         // the peak size of registrationsByID since it was last compacted
	metaEvents            *metaEvents // derives the meta events of registrations and subscriptions; may be nil
	// the latest wall-clock time in milliseconds; the creation time of new subscriptions
	wallClockMillis int64

	replacedCalleesKeptUntil int64 // see KeepReplacedCallees

	remoteClaims        map[tableKey][]remoteClaim // the tentative registrations of other nodes
	takeoverRights      map[calleeKey][]takeoverRight
	calleesByOwner      map[ownerTokenKey][]calleeKey // the callees that registered with each x_owner token
	shardHashByCallee   map[calleeKey]uint64          // the hash of each callee's x_shard, see registration_shards.go
	delayedResponses    map[uint64]delayedResponse
	delayedResponsePool reserve.Pool          // counts and limits the entries of delayedResponses, per realm
	losingConflicts     []*conflictResolution // the registration conflicts that local callees are losing, oldest first
	skewedClocks        []clockSkew
	clockWarnedAt       [topics.MaxNodes]int64 // the time of the last warning about each node's clock
	wakeAt              int64
	stats               RegistrationStats

	maxEntryID   uint64
	idCollisions uint64

	unknownElementCount uint64
	scratchBuffer       []byte
	entriesToRemove     []entryToRemove
}

// tableKey identifies a subscription or a registration. Changes with the same key are serialized.
type tableKey struct {
	realmIndex int
	kind       wire.ElementKind
	match      wamp.Match
	uri        string
}

// pendingChange is a change that the Replicator has not completed yet, with the changes of the same
// key that wait for it.
type pendingChange struct {
	key        tableKey
	op         route.Op
	proposalID uint64 // the token with which the worker identifies its proposal
	element    wire.Element
	waitingOps []waitingOp

	// The following fields are used only while a REGISTER is tentative and waits for the peers'
	// acknowledgements.
	phase     changePhase
	barrierID uint64 // the token of the barrier that waits for the acknowledgements
	// if set, the tentative registration is withdrawn with this error URI once the Replicator has
	// applied it
	refusalErrorURI string
	// peerObjected is set if another node has objected to the registration, but the conflicting
	// callee may be an earlier session with the same x_owner token.
	peerObjected bool

	isTakeover bool // the new callee replaces other callees, see registration_takeover.go
}

type waitingOp struct {
	op         route.Op
	proposalID uint64
	now        int64
}

// entryToRemove identifies a subscription or callee of a node whose elements are being purged.
// session is set only for a callee.
type entryToRemove struct {
	key     tableKey
	session uint64
}

// New returns empty tables.
func New(c Config) *Tables {
	t := &Tables{
		nodeName:            c.NodeName,
		realms:              c.Realms,
		entryIDHMAC:         hmac.New(sha256.New, c.Key),
		changesInFlight:     map[tableKey]*pendingChange{},
		changesByProposalID: map[uint64]*pendingChange{},
		registrationsByID:   map[uint64]*procedures.Registration{},
		remoteClaims:        map[tableKey][]remoteClaim{},
		takeoverRights:      map[calleeKey][]takeoverRight{},
		calleesByOwner:      map[ownerTokenKey][]calleeKey{},
		shardHashByCallee:   map[calleeKey]uint64{},
		delayedResponses:    map[uint64]delayedResponse{},
		maxEntryID:          c.IDMax,
	}
	t.delayedResponsePool = reserve.NewSlotPool(maxPendingChanges)
	if t.maxEntryID == 0 || t.maxEntryID > wamp.MaxID {
		t.maxEntryID = wamp.MaxID
	}

	t.addNewRealms()
	return t
}

// DelegateConflicts sets the invocation policies for which the Replicator itself refuses
// conflicting registrations. A REGISTER with such a policy need not wait for the peers'
// acknowledgements.
func (t *Tables) DelegateConflicts(decides func(wamp.Invoke) bool) {
	t.replicatorDecidesConflicts = decides
}

// openRealm returns the realm with that name, and opens it if necessary; see route.Realms.Open.
func (t *Tables) openRealm(name string) *route.Realm {
	r := t.realms.Open(name)
	if r != nil && r.Index >= len(t.draftSnapshots) {
		t.addNewRealms()
	}
	return r
}

// addNewRealms allocates the state of the realms that were opened since the last call.
func (t *Tables) addNewRealms() {
	for _, r := range t.realms.All()[len(t.draftSnapshots):] {
		s := *r.Cell.Load()
		s.Broker = new(*s.Broker) // a private copy of the index for editing; Publish starts its first batch of edits
		t.editBatchNumber++
		s.Broker.Publish(t.editBatchNumber)
		t.draftSnapshots = append(t.draftSnapshots, s)
		t.draftIsDirty = append(t.draftIsDirty, false)
	}
}

// Stamp advances the node's hybrid clock and returns it. now is wall-clock time in milliseconds.
func (t *Tables) Stamp(now int64) uint64 { return t.advanceHybridClock(now) }

// Stamped advances the hybrid clock to a value received from another node.
func (t *Tables) Stamped(node route.NodeSlot, clock uint64) { t.observeClock(node, clock) }

// Unknown counts the elements of other nodes that this node's clients cannot use, because they are
// malformed, from a later version, or for a realm that this node does not serve.
func (t *Tables) Unknown() uint64 { return t.unknownElementCount }

// Collisions counts the derived ids that were already in use for another subscription or
// registration.
func (t *Tables) Collisions() uint64 { return t.idCollisions }

// Commit makes all edits visible to the workers.
func (t *Tables) Commit() {
	for _, i := range t.dirtyRealms {
		t.draftIsDirty[i] = false
		s := t.draftSnapshots[i]
		t.editBatchNumber++
		s.Broker = s.Broker.Publish(t.editBatchNumber)
		t.realms.At(i).Cell.Store(&s)
	}
	t.dirtyRealms = t.dirtyRealms[:0]
}

func (t *Tables) markDraftDirty(realm int) {
	if !t.draftIsDirty[realm] {
		t.draftIsDirty[realm] = true
		t.dirtyRealms = append(t.dirtyRealms, realm)
	}
}

// Propose handles a worker's change of a subscription or registration. now is wall-clock time in
// milliseconds.
func (t *Tables) Propose(op route.Op, token uint64, now int64, out []Effect) []Effect {
	t.wallClockMillis = now
	r := t.openRealm(op.Realm)
	if r == nil {
		return append(out, Effect{Kind: TxProposalResult, Worker: op.Worker, Token: token, Err: wamp.ErrNoSuchRealm})
	}

	k := tableKey{realmIndex: r.Index, kind: wire.Interest, match: op.Match, uri: op.URI}
	if op.Kind != route.OpSubscribe && op.Kind != route.OpUnsubscribe {
		k.kind = wire.Registration
	}
	return t.proposeChange(k, waitingOp{op, token, now}, out)
}

func (t *Tables) proposeChange(k tableKey, w waitingOp, out []Effect) []Effect {
	f := t.changesInFlight[k]
	if f == nil {
		f = t.spareChange
		t.spareChange = nil
		if f == nil {
			f = new(pendingChange)
		}

		f.key = k
		out = t.beginChange(f, w, out)
		if t.changesInFlight[k] == nil {
			t.recycleChange(f)
		}
		return out
	}

	if w.op.Kind == route.OpCancelRegister {
		if out, done := t.cancelRegister(f, &w.op, out); done {
			return out
		}
	}
	f.waitingOps = append(f.waitingOps, w)
	return out
}

// Applied is called when the Replicator has applied the change with that TxPropose token. It runs
// the change's next step, or completes the change.
func (t *Tables) Applied(token uint64, out []Effect) []Effect {
	f := t.changesByProposalID[token]
	if f == nil {
		return out
	}

	delete(t.changesByProposalID, token)
	if f.phase == phaseApplyingClaim {
		return t.onClaimApplied(f, out)
	}

	delete(t.changesInFlight, f.key)
	switch {
	case f.phase == phaseConfirming:
		out = t.onConfirmApplied(f, out)
	case f.op.Kind == route.OpSubscribe:
		out = t.completeSubscribe(f.key, &f.op, f.proposalID, out)
	case f.op.Kind == route.OpRegister:
		out = t.completeRegister(f, out)
	}

	return t.startQueuedChanges(f, out)
}

// Refused fails the change with that TxPropose token, which the Replicator has refused. uri is the
// error for the client.
func (t *Tables) Refused(token uint64, uri string, out []Effect) []Effect {
	f := t.changesByProposalID[token]
	if f == nil {
		return out
	}

	delete(t.changesByProposalID, token)
	delete(t.changesInFlight, f.key)

	if f.phase == phaseConfirming {
		out = t.removeTentativeElement(f, out)
	}
	if f.op.Kind == route.OpRegister {
		out = t.withdrawTakeoverRights(f.key, f.op.Session, out)
	}

	out = append(out, Effect{Kind: TxProposalResult, Worker: f.op.Worker, Token: f.proposalID, Err: uri})
	return t.startQueuedChanges(f, out)
}

// startQueuedChanges starts the changes that were queued behind f, in order. It stops at the first
// one that has to wait for the Replicator.
func (t *Tables) startQueuedChanges(f *pendingChange, out []Effect) []Effect {
	for len(f.waitingOps) > 0 {
		next := f.waitingOps[0]
		f.waitingOps = f.waitingOps[1:]
		out = t.beginChange(f, next, out)
		if t.changesInFlight[f.key] != nil {
			return out
		}
	}
	t.recycleChange(f)
	return out
}

// recycleChange stores a completed change for reuse.
func (t *Tables) recycleChange(f *pendingChange) {
	*f = pendingChange{}
	t.spareChange = f
}

// beginChange starts the operation w on the subscription or registration f.key, which must have no
// other change in flight. If the operation adds or removes no element of this node's set, it
// completes at once.
func (t *Tables) beginChange(f *pendingChange, w waitingOp, out []Effect) []Effect {
	f.op = w.op
	f.proposalID = w.proposalID
	f.phase = phaseReplicating
	f.barrierID = 0
	f.refusalErrorURI = ""
	f.peerObjected = false
	f.isTakeover = false

	if w.op.Barrier != 0 && !t.delayedResponsePool.Fits(reserve.Owner{Realm: w.op.Realm}, 1) {
		return append(out, tooManyWaitingError(&w.op, w.proposalID))
	}

	t.removeUnroutedCallees(f.key)
	switch w.op.Kind {
	case route.OpSubscribe:
		if e := t.subscriptionEntry(f.key); e != nil && e.Workers != 0 {
			return t.completeSubscribe(f.key, &f.op, f.proposalID, out)
		}
		return t.replicateChange(f, true, out)
	case route.OpUnsubscribe:
		e := t.subscriptionEntry(f.key)
		if e == nil || e.Workers>>w.op.Worker&1 == 0 {
			return out
		}

		remainingWorkers := e.Workers &^ (1 << w.op.Worker)
		t.setWorkerInterest(f.key, e, w.op.Worker, false)
		if remainingWorkers == 0 {
			return t.replicateChange(f, false, out)
		}
		return out
	case route.OpRegister:
		return t.beginRegister(f, w.now, out)
	case route.OpUnregister, route.OpCancelRegister:
		// This node stops routing to the callee at once, so the result does not wait for the Replicator.
		if f.proposalID != 0 {
			out = append(out, Effect{Kind: TxProposalResult, Worker: f.op.Worker, Token: f.proposalID})
		}
		return t.unregister(f, out)
	case route.OpRevokeRegistration:
		if r := t.registration(f.key); r != nil {
			if c := r.Callee(0, f.op.Session); c != nil {
				revokedCallee := *c
				return t.revokeCalleeWithReason(f.key, &revokedCallee, f.op.Reason, out)
			}
		}
	}
	return out
}

// replicateChange proposes to add or remove the element of the pending change f, and marks the
// change as in flight.
func (t *Tables) replicateChange(f *pendingChange, add bool, out []Effect) []Effect {
	t.lastProposalID++
	t.changesByProposalID[t.lastProposalID] = f
	t.changesInFlight[f.key] = f
	return append(out,
		Effect{Kind: TxPropose, Token: t.lastProposalID, Op: SetChange{Add: add, Element: t.encodeChangeElement(f)}})
}

// encodeChangeElement returns the encoded element that the pending change f adds or removes.
func (t *Tables) encodeChangeElement(f *pendingChange) string {
	switch {
	case f.key.kind != wire.Interest:
		t.scratchBuffer = wire.AppendRegistration(t.scratchBuffer[:0], &f.element)
	case f.op.Element != "":
		return f.op.Element
	default:
		t.scratchBuffer = wire.AppendInterest(t.scratchBuffer[:0], f.op.Realm, f.op.Match, f.op.URI)
	}
	return string(t.scratchBuffer)
}

func (t *Tables) subscriptionEntry(k tableKey) *topics.Entry {
	return t.draftSnapshots[k.realmIndex].Broker.Get(topics.Key{Match: k.match, Topic: k.uri})
}

func (t *Tables) registration(k tableKey) *procedures.Registration {
	return t.draftSnapshots[k.realmIndex].Dealer.Get(k.procedure())
}

// setWorkerInterest records whether a worker has subscribers for subscription k, and returns the
// subscription id. The parameter before is the subscription's current entry, or nil.
func (t *Tables) setWorkerInterest(k tableKey, before *topics.Entry, worker uint8, hasSubscribers bool) (id uint64) {
	e := t.copyOrNewSubscription(k, before)
	e.Workers.Remove(int(worker))
	if hasSubscribers {
		e.Workers.Add(int(worker))
	}

	after := t.storeSubscriptionEntry(k, &e)
	if t.metaEvents != nil && (before == nil || before.Workers == 0 || e.Workers == 0) {
		t.metaEvents.onInterestChanged(k, e.ID, 0, hasSubscribers, before, after)
	}
	return e.ID
}

// setNodeInterest adds or removes the interest of another node.
func (t *Tables) setNodeInterest(k tableKey, before *topics.Entry, node uint8, hasSubscribers bool) {
	e := t.copyOrNewSubscription(k, before)
	if e.Nodes.Has(node) {
		t.interestCounts[node]--
	}
	e.Nodes.Remove(node)
	if hasSubscribers {
		e.Nodes.Add(node)
		t.interestCounts[node]++
	}

	after := t.storeSubscriptionEntry(k, &e)
	if t.metaEvents != nil {
		t.metaEvents.onInterestChanged(k, e.ID, route.NodeSlot(node), hasSubscribers, before, after)
	}
}

// copyOrNewSubscription returns an editable copy of the given subscription entry, or a new entry
// for k if the given one is nil.
func (t *Tables) copyOrNewSubscription(k tableKey, before *topics.Entry) topics.Entry {
	if before != nil {
		return *before
	}
	return topics.Entry{Key: topics.Key{Match: k.match, Topic: k.uri}, ID: t.newEntryID(k), Created: t.wallClockMillis}
}

// storeSubscriptionEntry stores a copy of e as the subscription entry of k, and returns the copy.
// If e has no subscribers, put instead removes the entry, frees its id and returns nil.
func (t *Tables) storeSubscriptionEntry(k tableKey, e *topics.Entry) *topics.Entry {
	s := &t.draftSnapshots[k.realmIndex]
	t.markDraftDirty(k.realmIndex)
	if !e.Held() {
		s.Broker = s.Broker.Without(e.Key)
		t.subscriptionsByID.Delete(e.ID)
		return nil
	}

	after := new(*e)
	s.Broker = s.Broker.With(after)
	t.subscriptionsByID.Put(e.ID, after)
	return after
}

// compactRegistrationIndex rebuilds registrationsByID after most of its entries were deleted,
// because a Go map never shrinks.
func (t *Tables) compactRegistrationIndex() {
	n := len(t.registrationsByID)
	t.peakRegistrationCount = max(t.peakRegistrationCount, n)
	if topics.MostlyFree(uint32(t.peakRegistrationCount), n) {
		t.registrationsByID = topics.Packed(t.registrationsByID)
		t.peakRegistrationCount = n
	}
}

// registrationChanged updates the id index and the state of any conflict after the registration of
// k was edited or removed.
func (t *Tables) registrationChanged(k tableKey, id uint64) {
	t.markDraftDirty(k.realmIndex)
	if r := t.registration(k); r != nil {
		t.registrationsByID[id] = r

		// Only a sole callee or the loser of a conflict can have an id of its own.
		t.registrationsByID[r.ID] = r
		for i := len(r.Called()); i < len(r.Callees); i++ {
			t.registrationsByID[r.IDOf(&r.Callees[i])] = r
		}
	} else {
		delete(t.registrationsByID, id)
		t.compactRegistrationIndex()
	}
	t.updateConflictResolution(k)
}

func (t *Tables) completeSubscribe(k tableKey, op *route.Op, token uint64, out []Effect) []Effect {
	id := t.setWorkerInterest(k, t.subscriptionEntry(k), op.Worker, true)
	return t.acknowledgeChange(k, op, token, id, out)
}

// beginRegister starts a REGISTER. It refuses one that conflicts with a known registration on any
// node (REG-02, SHR-02, SHR-03). A callee that joins a shared registration is added at once. A new
// registration is first only tentative (a claim), because another node may register the procedure
// at the same moment. Joining a registration with an unresolved conflict is tentative too, because
// the callee that seems to win the conflict may already be gone.
func (t *Tables) beginRegister(f *pendingChange, now int64, out []Effect) []Effect {
	op := &f.op
	response := Effect{Kind: TxProposalResult, Worker: op.Worker, Token: f.proposalID}
	rights := t.takeoverRightsFor(op, t.advanceHybridClock(now))
	if len(rights) > 0 {
		out = t.revokeIfBeingReplaced(f.key, op.Session, out)
	}

	r := t.registration(f.key)
	orderFromPredecessor, ok := t.inheritedCalleeOrder(f.key, op, rights)
	if !ok {
		response.ID = r.ID
		response.Err = wamp.ErrProcedureAlreadyExists
		return append(out, response)
	}
	if c := r.Callee(0, op.Session); c != nil && c.Invoke == op.Invoke {
		// A repeated REGISTER adds no second callee.
		return t.acknowledgeChange(f.key, op, f.proposalID, r.IDOf(c), out)
	}

	f.isTakeover = orderFromPredecessor != 0
	isDelegated := t.replicatorDecidesConflicts != nil && t.replicatorDecidesConflicts(op.Invoke)
	if !isDelegated && !f.isTakeover && (r == nil || len(r.Called()) < len(r.Callees)) {
		f.phase = phaseApplyingClaim
	}
	mustWait := f.phase == phaseApplyingClaim || f.isTakeover || isDelegated
	if mustWait && len(t.changesInFlight) >= maxPendingChanges {
		return append(out, tooManyWaitingError(op, f.proposalID))
	}

	f.element = wire.Element{
		Realm: op.Realm, Match: op.Match, URI: op.URI, Session: op.Session, Invoke: op.Invoke,
		Concurrency: op.Concurrency, HybridClock: cmp.Or(orderFromPredecessor, t.hybridClock),
		Tentative: f.phase == phaseApplyingClaim, DiscloseCaller: op.DiscloseCaller,
		ForwardTimeout: op.ForwardTimeout,
	}

	out = t.publishTakeoverRights(f.key, op.Session, rights, out)
	out = t.replicateShardHash(f.key, op.Session, op.Shard, out)
	out = t.replicateChange(f, true, out)

	// Object to peers' claims that sort after this one, which is possible if a peer's clock is too
	// large to be observed.
	for i := range t.remoteClaims[f.key] {
		out = t.maybeRefuseClaim(f.key, &t.remoteClaims[f.key][i], out)
	}
	return out
}

func (t *Tables) completeRegister(f *pendingChange, out []Effect) []Effect {
	// The session may be registering again with a different invocation policy.
	if c := t.registration(f.key).Callee(0, f.op.Session); c != nil {
		out = append(out, proposeElement(false, wire.Registration, t.calleeElement(f.key, c)))
		if c.ID != t.ownCalleeID(f.key, f.element.Invoke, c) { // the session's earlier id ends
			earlierID := t.registration(f.key).IDOf(c)
			out = append(out,
				Effect{Kind: TxRegistrationRevoked, Session: c.Session, ID: earlierID, Err: wamp.ErrUnregistered})
		}
		t.removeCallee(f.key, 0, c.Session)
	}

	id := t.addCallee(f.key, f.element.Invoke, procedures.Callee{
		Session: f.element.Session, Order: f.element.HybridClock, NodeName: t.nodeName,
		Concurrency: f.element.Concurrency, DiscloseCaller: f.element.DiscloseCaller,
		ForwardTimeout: f.element.ForwardTimeout, Preferred: f.op.Preferred, StandsBy: f.op.StandsBy,
	})

	if f.isTakeover || t.ownerHasOtherSession(f.key, &f.op) {
		return t.startTakeover(delayedResponse{key: f.key, op: f.op, proposalID: f.proposalID}, out)
	}
	return t.acknowledgeChange(f.key, &f.op, f.proposalID, id, out)
}

// addCallee adds a callee, or replaces the entry of its session. A callee that has an id keeps it.
func (t *Tables) addCallee(k tableKey, invoke wamp.Invoke, c procedures.Callee) (id uint64) {
	c.Shard = t.shardHashByCallee[keyOfCallee(k, &c)]
	c.ID = cmp.Or(c.ID, t.ownCalleeID(k, invoke, &c))

	// A peer's new element can arrive before the removal of the session's earlier one.
	if earlier := t.registration(k).Callee(c.Node, c.Session); earlier != nil && earlier.ID != c.ID {
		t.removeCallee(k, c.Node, c.Session)
	}

	id = t.existingOrNewEntryID(k)

	s := &t.draftSnapshots[k.realmIndex]
	before := t.registration(k)
	s.Dealer = s.Dealer.WithCallee(k.procedure(), id, invoke, c)
	t.registrationChanged(k, id)
	t.endVacancy(k)

	id = cmp.Or(c.ID, id)
	if t.metaEvents != nil {
		t.metaEvents.calleeAdded(k, id, &c, before)
	}
	t.markSupersededCallees(k, t.ownerTokenHashOf(k, &c))
	return id
}

func (t *Tables) removeCallee(k tableKey, node uint8, session uint64) {
	r := t.registration(k)
	c := r.Callee(node, session)
	if c == nil {
		return
	}

	s := &t.draftSnapshots[k.realmIndex]
	s.Dealer = s.Dealer.WithoutCallee(k.procedure(), node, session)
	delete(t.registrationsByID, c.ID)
	t.registrationChanged(k, r.KeyID)
	t.noteVacancy(k, route.NodeSlot(node))

	if t.metaEvents != nil {
		t.metaEvents.calleeRemoved(k, r.IDOf(c), c, t.registration(k))
	}
	t.markSupersededCallees(k, t.ownerTokenHashOf(k, c))
}

// unregister removes a local callee, so that this node stops routing to it at once. The other nodes
// stop when the removal of its element reaches them.
func (t *Tables) unregister(f *pendingChange, out []Effect) []Effect {
	r := t.registration(f.key)
	if r == nil {
		return out
	}

	for i := range r.Callees {
		c := &r.Callees[i]
		if c.Node != 0 || c.Session != f.op.Session {
			continue
		}

		f.element = t.calleeElement(f.key, c)
		t.removeCallee(f.key, 0, c.Session)
		out = t.withdrawTakeoverRights(f.key, f.op.Session, out)
		return t.replicateChange(f, false, out)
	}
	return out
}

// advanceHybridClock returns the next value of the hybrid clock, which exceeds all observed values
// and is at least the wall clock.
func (t *Tables) advanceHybridClock(now int64) uint64 {
	t.hybridClock = t.realms.HybridClock().Next(now)
	return t.hybridClock
}

// SetChange adds or removes one element of this node's set.
type SetChange struct {
	Add     bool   // true adds Element, and false removes it
	Element string // the encoded element, see route/wire/element.go
}
