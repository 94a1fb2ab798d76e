package route

import (
	"sync/atomic"

	"kleeblatt/internal/base/reserve"
)

// guaranteedSessionsPerUser is how many sessions a user may open even when the memory budget of the
// routing tables is exhausted. This lets an operator log in to fix the problem.
const guaranteedSessionsPerUser = 16

// sessionPool counts the sessions of a node by user, so that the last free connections can be
// reserved for realms and users that have few sessions. The total connection limit is enforced by
// the transport, not here.
type sessionPool struct {
	maxSessions, sessionCount atomic.Int64
	// the connections that are taken in addition to one per session; see AddExtraConnections
	extraConnections atomic.Int64
	sessionsByUser   UserCounts
	realmsSeen       multipleKeysDetector
	usersSeen        multipleKeysDetector
}

// multipleKeysDetector records whether it has been given at least two different keys.
type multipleKeysDetector struct {
	firstKey        atomic.Uint64
	sawMultipleKeys atomic.Bool
}

func (d *multipleKeysDetector) recordKey(key UserKey) {
	if d.sawMultipleKeys.Load() {
		return
	}
	d.firstKey.CompareAndSwap(0, uint64(key))
	if d.firstKey.Load() != uint64(key) {
		d.sawMultipleKeys.Store(true)
	}
}

// Login describes a session for AdmitSession.
type Login struct {
	Realm     *Realm
	User      UserKey // the key of the session's authid, or of "" for an anonymous session
	Anonymous bool
}

// SetSessionLimit sets the number of clients that the node can serve; 0 means no limit.
func (r *Realms) SetSessionLimit(sessions int) { r.sessionPool.maxSessions.Store(int64(sessions)) }

// AddExtraConnections records that clients have taken n connections besides the one of each
// session, or returned them if n is negative. The reserve for other users then begins that much
// earlier.
func (r *Realms) AddExtraConnections(n int64) { r.sessionPool.extraConnections.Add(n) }

// AdmitSession counts a new session and returns NoLimit, or returns the limit that refuses the
// session. The bytes parameter is the size of the session's table entry. Reserving connections for
// other users would waste them on a node with a single user. Connections are therefore reserved for
// other users only after a second user has logged in, and for other realms only after a second
// realm has had a session.
func (r *Realms) AdmitSession(l Login, bytes int) Limit {
	p := &r.sessionPool
	p.realmsSeen.recordKey(NewUserKey(nil, l.Realm.Name, ""))
	p.usersSeen.recordKey(l.User)

	if p.usersSeen.sawMultipleKeys.Load() {
		reachedLimit := r.checkSessionLimits(l, int64(bytes))
		if reachedLimit != NoLimit {
			return reachedLimit
		}
	}

	p.adjustSessionCount(l, 1)
	return NoLimit
}

// ReleaseSession undoes AdmitSession.
func (r *Realms) ReleaseSession(l Login) { r.sessionPool.adjustSessionCount(l, -1) }

func (p *sessionPool) adjustSessionCount(l Login, sessions int64) {
	p.sessionCount.Add(sessions)
	if !l.Anonymous {
		p.sessionsByUser.Add(l.User, sessions)
	}
}

func (r *Realms) checkSessionLimits(l Login, bytes int64) Limit {
	p := &r.sessionPool
	var sessions int64
	if !l.Anonymous {
		sessions = p.sessionsByUser.EstimatedAmount(l.User)
	}

	// While only one realm has had sessions, the user's usage is passed as the realm's usage too.
	// The capacity that is reserved for realms with few sessions then goes to users with few
	// sessions.
	connectionRequest := reserve.Request{Amount: 1, Realm: sessions, HeldByUser: sessions}
	tableRequest := reserve.Request{Amount: bytes, Realm: sessions * bytes, HeldByUser: sessions * bytes}
	hasOtherRealms := p.realmsSeen.sawMultipleKeys.Load()
	if hasOtherRealms {
		connectionRequest.Realm = int64(l.Realm.Sessions())
		connectionRequest.Templated = l.Realm.Templated()
		tableRequest.Realm = int64(l.Realm.TableBytes())
		tableRequest.Templated = l.Realm.Templated()
	}

	rule := reserve.Rule{Limit: p.maxSessions.Load(), UserWeight: reserve.SlotPoolUserWeight}
	if !rule.Admits(p.sessionCount.Load()+p.extraConnections.Load(), connectionRequest) {
		return LimitConnections
	}

	exceedsGuarantee := sessions >= guaranteedSessionsPerUser ||
		(l.Anonymous && hasOtherRealms && l.Realm.Sessions() >= guaranteedSessionsPerUser)
	if exceedsGuarantee && !r.Tables.Admits(tableRequest) {
		return LimitTables
	}
	return NoLimit
}
