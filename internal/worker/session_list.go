package worker

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// OpenSession describes a session for operators.
type OpenSession struct {
	ID         uint64
	Realm      string
	AuthID     string
	AuthRole   string
	Conn       Conn
	Serializer wamp.Serializer
	Since      int64 // when the session was opened, on the worker's clock, rounded down to a second
}

// EachSession calls f for each open session in n consecutive slots, starting at the slot from. It
// returns the slot at which the next call should continue, or 0 after the last slot.
func (w *Worker) EachSession(from, n int, f func(*OpenSession)) (next int) {
	end := min(from+n, len(w.sessions.sessions))
	for slot := from; slot < end; slot++ {
		if s := &w.sessions.sessions[slot]; s.state == stateOpen {
			r := &w.sessions.receivers[slot]
			f(&OpenSession{
				ID:         s.id,
				Realm:      s.realm.Name,
				AuthID:     s.authID,
				AuthRole:   s.authRole,
				Conn:       r.conn,
				Serializer: r.serializer,
				Since:      int64(s.openedAtSeconds) * int64(time.Second),
			})
		}
	}

	if end == len(w.sessions.sessions) {
		return 0
	}
	return end
}

// maxListedSubscribers limits how many sessions the result of kleeblatt.cluster.explain lists for
// one subscription and worker.
const maxListedSubscribers = 256

// AppendHolders appends to dst one entry for each given subscription that has subscribers on this
// worker. The entry has their number, and the session ids of up to maxListedSubscribers of them.
func (w *Worker) AppendHolders(dst []route.Subscribers, subscriptions []uint64) []route.Subscribers {
	for _, id := range subscriptions {
		h := route.Subscribers{Subscription: id, Total: w.subscribers.Count(id)}
		for _, slot := range w.subscribers.Subscribers(id) {
			if slot != broker.NoSlot && len(h.Sessions) < maxListedSubscribers {
				h.Sessions = append(h.Sessions, w.sessions.sessions[slot].id)
			}
		}
		if h.Total > 0 {
			dst = append(dst, h)
		}
	}
	return dst
}
