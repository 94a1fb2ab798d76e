package tables

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Two confirmed registrations can conflict only after a partition. All nodes route calls to the
// earlier one, the winner, at once. The node of the later registration revokes it or puts it on
// standby, but only when that node is in sync with its reachable peers and the winner has not
// changed for a while. The delay is needed because the winner may be a stale entry whose removal
// has not arrived yet.

const (
	// conflictWinnerStableNanos is how long the winner of a conflict must stay the same before the
	// losers are revoked, in nanoseconds. It exceeds the time that all nodes need to remove a
	// session that has moved to another node.
	conflictWinnerStableNanos = int64(500e6)
	// conflictRecheckNanos is how often a conflict is checked while it cannot be resolved yet, in
	// nanoseconds.
	conflictRecheckNanos = int64(50e6)
	// maxClockAheadMillis is how far another node's clock may be ahead of the local one without a
	// warning, in milliseconds.
	maxClockAheadMillis = 60_000
	// clockWarnInterval is the minimum time between two warnings that the same node's clock is
	// ahead, in nanoseconds.
	clockWarnInterval = int64(60e9)
)

// RegistrationStats counts claims and conflicts since the node started.
type RegistrationStats struct {
	ClaimsConfirmed uint64 // claims that succeeded
	ClaimsRefused   uint64 // claims that lost against another node's claim or registration
	ClaimsTimedOut  uint64 // claims confirmed although not every reachable node had responded
	ClaimsWithdrawn uint64 // claims whose session ended while they waited
	RefusalsSent    uint64 // objections that this node has sent to other nodes' claims
	Revoked         uint64 // registrations that lost a conflict and ended
	StoodBy         uint64 // registrations that lost a conflict and went on standby
	Taken           uint64 // registrations that another session took over with x_owner or force_reregister
	VerdictsChanged uint64 // conflicts that ended, or changed their winner, before a callee was revoked
	ClockAhead      uint64 // times that a node's clock was found more than a minute ahead

	Claiming int // claims that are currently waiting
	Reserves int // local registrations that are currently on standby
}

// Stats returns the counters.
func (t *Tables) Stats() RegistrationStats {
	s := t.stats
	for k := range t.changesInFlight {
		if t.localClaimFor(k) != nil {
			s.Claiming++
		}
	}

	for _, v := range t.losingConflicts {
		if v.isEnforced {
			s.Reserves += len(t.losingCallees(v.key))
		}
	}
	return s
}

// Conflict describes a conflict that a local callee has lost.
type Conflict struct {
	Realm   string
	Match   wamp.Match
	URI     string
	ID      uint64               // the registration id
	Session uint64               // the losing session
	Winner  uint64               // the session that receives the calls
	Node    string               // the winner's node
	Policy  route.ConflictPolicy // how the conflict is resolved
}

// conflictResolution is the provisional outcome of a registration conflict that local callees are
// about to lose.
type conflictResolution struct {
	key           tableKey
	winningCallee procedures.Callee
	// winnerStableSince is when this node, while in sync with its peers, first saw this winner. It
	// is 0 until then.
	winnerStableSince int64
	isEnforced        bool // the conflict has been resolved; a loser that is still registered is on standby
	isTakeover        bool // a loser has been replaced by a later session of its client, so this is no real conflict
}

// losingCallees returns the local callees that lose the registration conflict for the procedure k.
func (t *Tables) losingCallees(k tableKey) (all []procedures.Callee) {
	r := t.registration(k)
	if r == nil {
		return nil
	}
	for _, c := range r.Callees[len(r.Called()):] {
		if c.Node == 0 {
			all = append(all, c)
		}
	}
	return all
}

// updateConflictResolution creates, resets or removes the conflictResolution for the procedure k,
// after its registration has changed.
func (t *Tables) updateConflictResolution(k tableKey) {
	r := t.registration(k)
	if len(t.losingConflicts) == 0 && (r == nil || len(r.Called()) == len(r.Callees)) {
		return
	}

	at := slices.IndexFunc(t.losingConflicts, func(v *conflictResolution) bool { return v.key == k })
	hasLocalLoser := len(t.losingCallees(k)) > 0
	switch {
	case !hasLocalLoser && at < 0:
		return
	case !hasLocalLoser:
		if !t.losingConflicts[at].isEnforced && !t.losingConflicts[at].isTakeover {
			t.stats.VerdictsChanged++
		}
		t.losingConflicts = slices.Delete(t.losingConflicts, at, at+1)
	case at < 0:
		t.losingConflicts = append(t.losingConflicts, &conflictResolution{key: k, winningCallee: r.Callees[0]})
		t.wakeAt = 1
	case !t.losingConflicts[at].winningCallee.Same(&r.Callees[0]):
		if !t.losingConflicts[at].isEnforced && !t.losingConflicts[at].isTakeover {
			t.stats.VerdictsChanged++
		}
		*t.losingConflicts[at] = conflictResolution{key: k, winningCallee: r.Callees[0]}
		t.wakeAt = 1
	}
}

// reopenConflictResolution makes Tick resolve the conflict for the registration k again. It is
// called when another session has taken over from a local callee. The replaced callee must be
// revoked even if it was on standby.
func (t *Tables) reopenConflictResolution(k tableKey) {
	for _, v := range t.losingConflicts {
		if v.key == k {
			*v = conflictResolution{key: k, winningCallee: v.winningCallee, isTakeover: true}
			t.wakeAt = 1
		}
	}
}

// WakeAt returns the time by which Tick must be called, which may have passed, or 0 for never.
func (t *Tables) WakeAt() int64 { return t.wakeAt }

// Tick resolves the registration conflicts that are due and reports clock skew. The now parameter
// is monotonic time in nanoseconds, and wall is wall-clock time in milliseconds. The settled
// parameter is true if this node is in sync with all reachable peers.
func (t *Tables) Tick(now, wall int64, settled bool, out []Effect) []Effect {
	t.wakeAt = 0
	t.expireVacancies(now)
	out = t.reportClockSkew(now, wall, out)

	for _, v := range slices.Clone(t.losingConflicts) {
		if t.changesInFlight[v.key] == nil {
			var started bool
			out, started = t.maybeTakeOverInConflict(v.key, out)
			if started {
				continue
			}
		}

		switch {
		case v.isEnforced:
			continue
		case !settled || t.changesInFlight[v.key] != nil:
			// The conflict cannot be resolved yet, so it is checked again later.
		case t.KeepsReplacedCallees(now) && slices.ContainsFunc(t.losingCallees(v.key), isSuperseded):
			// The same holds while the callee may still be needed.
		case v.winnerStableSince == 0:
			v.winnerStableSince = max(now, 1)
		case now-v.winnerStableSince >= conflictWinnerStableNanos:
			out = t.enforceConflictResolution(v, out)
			continue
		}

		due := now + conflictRecheckNanos
		if v.winnerStableSince != 0 {
			due = max(v.winnerStableSince+conflictWinnerStableNanos, due)
		}
		if t.wakeAt == 0 || due < t.wakeAt {
			t.wakeAt = due
		}
	}
	return out
}

func isSuperseded(c procedures.Callee) bool { return c.Superseded }

// enforceConflictResolution revokes the local callees that have lost a conflict, or puts them on
// standby if the realm is configured so or if they would not register again.
func (t *Tables) enforceConflictResolution(v *conflictResolution, out []Effect) []Effect {
	realm := t.realms.At(v.key.realmIndex)
	r := t.registration(v.key)
	losers := t.losingCallees(v.key)
	v.isEnforced = true

	for i := range losers {
		c := &losers[i]
		if c.Superseded {
			out = t.revokeCalleeWithReason(v.key, c, wamp.ErrUnregistered, out)
			continue
		}

		conflict := &Conflict{
			realm.Name, v.key.match, v.key.uri, r.IDOf(c), c.Session, v.winningCallee.Session,
			v.winningCallee.NodeName, realm.Conflict,
		}
		if c.StandsBy {
			conflict.Policy = route.ConflictStandby
		}
		if conflict.Policy == route.ConflictStandby {
			t.stats.StoodBy++
		} else {
			t.stats.Revoked++
			out = t.revokeConflictLoser(v.key, c, out)
		}
		out = append(out, Effect{Kind: TxReportConflict, Conflict: conflict})
	}
	return out
}

func (t *Tables) revokeConflictLoser(k tableKey, c *procedures.Callee, out []Effect) []Effect {
	return t.revokeCalleeWithReason(k, c, wamp.ErrProcedureAlreadyExists, out)
}

// revokeCalleeWithReason ends the registration of a local callee, and notifies its session with the
// reason.
func (t *Tables) revokeCalleeWithReason(k tableKey, c *procedures.Callee, reason string, out []Effect) []Effect {
	id := t.registration(k).IDOf(c)
	e := t.calleeElement(k, c)
	t.removeCallee(k, 0, c.Session)

	t.scratchBuffer = wire.AppendRegistration(t.scratchBuffer[:0], &e)
	out = append(out, Effect{Kind: TxPropose, Op: SetChange{Element: string(t.scratchBuffer)}})
	out = t.withdrawTakeoverRights(k, c.Session, out)
	return append(out, Effect{Kind: TxRegistrationRevoked, Session: c.Session, ID: id, Err: reason})
}

// calleeElement returns the element of a confirmed callee.
func (t *Tables) calleeElement(k tableKey, c *procedures.Callee) wire.Element {
	return wire.Element{
		Realm: t.realms.At(k.realmIndex).Name, Match: k.match, URI: k.uri, Session: c.Session, Invoke: c.Invoke,
		Concurrency: c.Concurrency, HybridClock: c.Order, DiscloseCaller: c.DiscloseCaller,
		ForwardTimeout: c.ForwardTimeout,
	}
}

// clockSkew records a timestamp from another node that is far ahead of the local hybrid clock. The
// next Tick compares the timestamp with the wall clock, and warns if it is too far ahead.
type clockSkew struct {
	node            route.NodeSlot
	hybridTimestamp uint64
}

// observeClock advances the local hybrid clock to a timestamp from another node. If the timestamp
// is far ahead, it also records the node for a clock skew warning.
func (t *Tables) observeClock(node route.NodeSlot, peerTimestamp uint64) {
	if peerTimestamp > t.hybridClock && peerTimestamp-t.hybridClock > maxClockAheadMillis<<hybridClockCounterBits {
		at := slices.IndexFunc(t.skewedClocks, func(a clockSkew) bool { return a.node == node })
		if at < 0 {
			t.skewedClocks = append(t.skewedClocks, clockSkew{node, peerTimestamp})
		} else {
			t.skewedClocks[at].hybridTimestamp = max(t.skewedClocks[at].hybridTimestamp, peerTimestamp)
		}
		t.wakeAt = 1
	}

	clock := t.realms.HybridClock()
	clock.Observe(peerTimestamp)
	if peerTimestamp <= clock.Latest() {
		t.hybridClock = max(t.hybridClock, peerTimestamp)
	}
}

// reportClockSkew counts and reports the nodes whose clocks are too far ahead of the wall clock.
func (t *Tables) reportClockSkew(now, wall int64, out []Effect) []Effect {
	for _, a := range t.skewedClocks {
		skew := int64(a.hybridTimestamp>>hybridClockCounterBits) - wall
		if skew <= maxClockAheadMillis {
			continue
		}

		t.stats.ClockAhead++
		if last := t.clockWarnedAt[a.node]; last == 0 || now-last >= clockWarnInterval {
			t.clockWarnedAt[a.node] = max(now, 1)
			out = append(out, Effect{Kind: TxClockAhead, Node: a.node, Wait: skew})
		}
	}

	t.skewedClocks = t.skewedClocks[:0]
	return out
}
