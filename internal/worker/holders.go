package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/route"
)

// holdersMax bounds the sessions that an explanation names for one subscription and worker.
const holdersMax = 256

// AppendHolders appends who of this worker holds each of the subscriptions.
func (w *Worker) AppendHolders(dst []route.Holders, subscriptions []uint64) []route.Holders {
	for _, id := range subscriptions {
		h := route.Holders{Subscription: id, Total: w.local.Count(id)}
		for _, slot := range w.local.Subscribers(id) {
			if slot != broker.NoSlot && len(h.Sessions) < holdersMax {
				h.Sessions = append(h.Sessions, w.slots.sessions[slot].id)
			}
		}
		if h.Total > 0 {
			dst = append(dst, h)
		}
	}
	return dst
}
