package route

import (
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
)

// RoleConfig is the configuration of a role.
type RoleConfig struct {
	Rules      *auth.Rules // the role's permissions; nil allows everything, unless there is an authorizer
	Authorizer *Authorizer // decides the actions that no rule covers; if nil, they are denied
	Limits     SessionLimits
	Trust      *uint32 // the trust level of the role's publications and calls, at most wire.MaxTrustLevel; nil: none
	Compress   Compression
	OfRealm    bool // the role is defined under its realm, not globally
}

// Compression specifies how the messages to a session are compressed, if its connection has
// negotiated compression. The zero value selects the node's default mode.
type Compression uint8

const (
	CompressOff Compression = iota + 1
	CompressOn
	CompressContext
)

// Authorizer is a WAMP procedure that authorizes actions. Its arguments are the session (a dict),
// the URI, the action's name and options (a dict that has match if the URI is a pattern, or all
// standard options if the realm imitates Crossbar). It returns a bool, or a dict with allow,
// disclose and cache.
type Authorizer struct {
	Procedure string
	Realm     string        // the realm in which the procedure is registered; "" for the realm of the session
	Timeout   time.Duration // how long to wait for the authorizer's response; 0 selects the default
	Lifetime  time.Duration // how long a decision is cached; 0 selects the default
	// KeepOnRenewal turns off the recheck of the authorizer's grants after a token renewal with
	// equal claims.
	KeepOnRenewal bool
}

// SessionLimits limits the sessions of a role or a realm. A zero field inherits from the realm, and
// then from the node.
type SessionLimits struct {
	Sessions      int // the maximum number of open sessions of the realm or role on this node
	Subscriptions int // the maximum number of subscriptions per session; the following limits are also per session
	Registrations int
	Calls         int // the maximum number of pending calls
	Invocations   int // the maximum number of pending invocations
	MessageBytes  int // the maximum size of a message from the session
	Rate          int // sustained messages per second; a message that changes the tables counts as several
	Burst         int // how many messages a session may send in excess of Rate; 0: one second's worth
	// MinReadRate is the bytes per second that a session must read for a live feed to wait for it.
	MinReadRate int
}

// These values of SessionLimits.MinReadRate have a special meaning.
const (
	ReadRateAny   = 1         // publishers wait for the session as long as it reads
	ReadRateNever = 1<<31 - 1 // no session waits for it, not even in a transfer
)

// Or returns a copy of l in which each per-session limit that is zero is replaced with the default
// from d.
func (l SessionLimits) Or(d SessionLimits) SessionLimits {
	for _, f := range [...]struct {
		v *int
		d int
	}{
		{&l.Subscriptions, d.Subscriptions}, {&l.Registrations, d.Registrations}, {&l.Calls, d.Calls},
		{&l.Invocations, d.Invocations}, {&l.MessageBytes, d.MessageBytes}, {&l.MinReadRate, d.MinReadRate},
	} {
		if *f.v == 0 {
			*f.v = f.d
		}
	}

	if l.Rate == 0 { // Burst is inherited only together with Rate
		l.Rate = d.Rate
		l.Burst = d.Burst
	}
	return l
}

// Role is the state that the sessions of one role in one realm share. Reload replaces it.
type Role struct {
	RoleConfig
	openSessionCount atomic.Int64 // the number of the role's open sessions on this node
}

// Restricted reports whether the role's actions need authorization.
func (r *Role) Restricted() bool { return r.Rules != nil || r.Authorizer != nil }

// OpenSessions returns the number of sessions on this node that have the role.
func (r *Role) OpenSessions() int64 { return r.openSessionCount.Load() }

// AddSession counts a new session. It returns false if the realm or the role has reached its limit.
func (r *Role) AddSession(realm *Realm) bool {
	if !incrementWithinLimit(&realm.openSessionCount, realm.CurrentLimits().Sessions) {
		return false
	}
	if !incrementWithinLimit(&r.openSessionCount, r.Limits.Sessions) {
		realm.openSessionCount.Add(-1)
		return false
	}
	return true
}

// RemoveSession undoes AddSession.
func (r *Role) RemoveSession(realm *Realm) {
	realm.openSessionCount.Add(-1)
	r.openSessionCount.Add(-1)
}

// MoveSession moves one session from the count of r to the count of the role that replaced r in a
// reload. It ignores the new role's session limit.
func (r *Role) MoveSession(to *Role) {
	r.openSessionCount.Add(-1)
	to.openSessionCount.Add(1)
}

// incrementWithinLimit adds one to n unless that would exceed a non-zero limit.
func incrementWithinLimit(n *atomic.Int64, limit int) bool {
	if n.Add(1) > int64(limit) && limit > 0 {
		n.Add(-1)
		return false
	}
	return true
}
