package route

import (
	"sync/atomic"

	"kleeblatt/internal/reserve"
)

// fewSessions is how many sessions a user can always have, however full the tables are. An operator must be able to log
// in to remove the cause.
const fewSessions = 16

// sessionPool counts the sessions of a node by user. The transport enforces the limit itself; the pool only keeps its
// reserve for realms and users with few sessions.
type sessionPool struct {
	limit, used atomic.Int64
	users       UserCounts
	realmsSeen  diversity
	usersSeen   diversity
}

// diversity records whether more than one key has occurred.
type diversity struct {
	first   atomic.Uint64
	several atomic.Bool
}

func (d *diversity) note(key UserKey) {
	if d.several.Load() {
		return
	}
	d.first.CompareAndSwap(0, uint64(key))
	if d.first.Load() != uint64(key) {
		d.several.Store(true)
	}
}

// Login describes a session for AdmitSession.
type Login struct {
	Realm     *Realm
	User      UserKey // of the authid, or of "" for an anonymous session
	Anonymous bool
}

// SetSessionLimit sets the number of clients that the node can serve; 0 means no limit.
func (r *Realms) SetSessionLimit(sessions int) { r.sessions.limit.Store(int64(sessions)) }

// AdmitSession counts a new session whose entry in the tables takes that many bytes, or returns the limit that refuses
// it. A pool cannot be enlarged beyond the node's connections, so the reserve applies only once a second user has logged
// in, and its margin for realms once a second realm has had a session.
func (r *Realms) AdmitSession(l Login, bytes int) Limit {
	p := &r.sessions
	p.realmsSeen.note(NewUserKey(nil, l.Realm.Name, ""))
	p.usersSeen.note(l.User)
	if p.usersSeen.several.Load() {
		reached := r.sessionLimit(l, int64(bytes))
		if reached != NoLimit {
			return reached
		}
	}
	p.count(l, 1)
	return NoLimit
}

// ReleaseSession undoes AdmitSession.
func (r *Realms) ReleaseSession(l Login) { r.sessions.count(l, -1) }

func (p *sessionPool) count(l Login, sessions int64) {
	p.used.Add(sessions)
	if !l.Anonymous {
		p.users.Add(l.User, sessions)
	}
}

func (r *Realms) sessionLimit(l Login, bytes int64) Limit {
	p := &r.sessions
	var sessions int64
	if !l.Anonymous {
		sessions = p.users.Held(l.User)
	}
	// Without other realms, the user takes the place of the realm.
	place := reserve.Request{Amount: 1, Realm: sessions, User: sessions}
	entry := reserve.Request{Amount: bytes, Realm: sessions * bytes, User: sessions * bytes}
	hasOtherRealms := p.realmsSeen.several.Load()
	if hasOtherRealms {
		place.Realm = int64(l.Realm.Sessions())
		place.Templated = l.Realm.Templated()
		entry.Realm = int64(l.Realm.TableBytes())
		entry.Templated = l.Realm.Templated()
	}
	rule := reserve.Rule{Limit: p.limit.Load(), UserWeight: reserve.WeightPlaces}
	if !rule.Admits(p.used.Load(), place) {
		return LimitConnections
	}
	crowdsOthers := sessions >= fewSessions || l.Anonymous && hasOtherRealms && l.Realm.Sessions() >= fewSessions
	if crowdsOthers && !r.Tables.Admits(entry) {
		return LimitTables
	}
	return NoLimit
}
