package worker

import (
	"time"

	"kleeblatt/internal/wamp"
)

// OpenSession is a session as operators see it.
type OpenSession struct {
	ID         uint64
	Realm      string
	AuthID     string
	AuthRole   string
	Conn       Conn
	Serializer wamp.Serializer
	Since      int64 // when it was opened, to the second
}

// EachSession calls f for the open sessions in n places, of which from is the first. next is where to go on, 0
// at the end.
func (w *Worker) EachSession(from, n int, f func(*OpenSession)) (next int) {
	end := min(from+n, len(w.slots.sessions))
	for slot := from; slot < end; slot++ {
		if s := &w.slots.sessions[slot]; s.state == stateOpen {
			r := &w.slots.receivers[slot]
			f(&OpenSession{
				ID: s.id, Realm: s.realm.Name, AuthID: s.authID, AuthRole: s.authRole,
				Conn: r.conn, Serializer: r.serializer, Since: int64(s.since) * int64(time.Second),
			})
		}
	}
	if end == len(w.slots.sessions) {
		return 0
	}
	return end
}
