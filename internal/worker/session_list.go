package worker

import (
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// OpenSession describes a session for operators.
type OpenSession struct {
	ID            uint64
	Realm         string
	AuthID        string
	AuthRole      string
	Agent         string
	UsesOldSecret bool
	Conn          session.Conn
	Serializer    wamp.Serializer
	Since         int64 // when the session was opened, on the worker's clock, rounded down to a second
}

// EachSession calls f for each open session in n consecutive slots, starting at the slot from. It
// returns the slot at which the next call should continue, or 0 after the last slot.
func (w *Worker) EachSession(from, n int, f func(*OpenSession)) (next int) {
	end := min(from+n, len(w.core.Sessions.BySlot))
	for slot := from; slot < end; slot++ {
		if s := &w.core.Sessions.BySlot[slot]; s.State == session.StateOpen {
			r := &w.core.Sessions.Receivers[slot]
			f(&OpenSession{
				ID:            s.ID,
				Realm:         s.Realm.Name,
				AuthID:        s.AuthID,
				AuthRole:      s.AuthRole,
				Agent:         w.core.Sessions.Notes.Agent(uint32(slot)),
				UsesOldSecret: w.core.Sessions.UsesOldSecret(uint32(slot), w.logins.channels.listenerOf(uint32(slot))),
				Conn:          r.Conn,
				Serializer:    r.Serializer,
				Since:         int64(s.OpenedAtSeconds) * int64(time.Second),
			})
		}
	}

	if end == len(w.core.Sessions.BySlot) {
		return 0
	}
	return end
}
