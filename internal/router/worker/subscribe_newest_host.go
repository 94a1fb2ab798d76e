package worker

import (
	"math"

	"kleeblatt/broker"
	"kleeblatt/internal/base/reserve"
)

// workerNewestHost implements newestHost.
type workerNewestHost struct{ worker *Worker }

func (h workerNewestHost) addTimer(t timer) { h.worker.timers.add(t) }

func (h workerNewestHost) chargeDelayedEvent(o reserve.Owner, bytes int) bool {
	return h.worker.chargeDelayedEvent(o, bytes)
}

func (h workerNewestHost) releaseDelayedEvent(o reserve.Owner, bytes int) {
	h.worker.resourceUsage.delayedEventPool.Release(o, int64(bytes))
}

func (h workerNewestHost) sendStoredEvent(frame []byte, to []*newestTopicState) {
	w := h.worker
	f := &w.scratch.reparsedFrame
	if f.Parse(frame) != nil {
		panic("worker: cannot parse a pending event")
	}
	sub, s := w.subscriptionsByID.get(to[0].subscriptionID), w.sessions.receivers[to[0].slot].serializer
	a, from := receiverGroup{entry: &broker.Entry{Key: broker.Key{Match: sub.match}, ID: to[0].subscriptionID}, maxMessageBytes: math.MaxUint32, serializer: s}, len(w.fanout.receiverConnsBuffer)
	for _, l := range to {
		if w.sessions.sessions[l.slot].state != stateOpen { // the session has just ended
			continue
		}
		r := &w.sessions.receivers[l.slot]
		w.fanout.receiverConnsBuffer = append(w.fanout.receiverConnsBuffer, r.conn)
		a.maxMessageBytes = min(a.maxMessageBytes, r.maxMessageBytes)
	}
	w.transcoding.clearEventCache()
	a.conns = w.fanout.receiverConnsBuffer[from:]
	if len(a.conns) > 0 {
		w.sendEvents(f, sub.realm, &a)
	}
}
