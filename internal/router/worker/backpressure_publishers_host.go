package worker

import (
	"math"

	"kleeblatt/internal/router/route"
)

// workerPublisherLimitHost implements publisherLimitHost.
type workerPublisherLimitHost struct{ w *Worker }

func (h workerPublisherLimitHost) Now() int64        { return h.w.now }
func (h workerPublisherLimitHost) ResumePublishers() { h.w.resumeSenders(overloadReceiverKey) }

func (h workerPublisherLimitHost) PausePublisher(session uint64, node route.NodeSlot) (until int64) {
	w := h.w
	slot, isLocal := w.sessionByID(session)
	isLocal = isLocal && node == 0
	if isLocal && w.sessions.sessions[slot].state != stateOpen {
		return math.MaxInt64
	}
	sender := pausedSender{session: session, node: node, isLocal: isLocal}
	_, added := w.pauses.addPausedSender(overloadReceiverKey, sender)
	w.stats.OverloadPauses++
	if isLocal {
		if added {
			w.pauseSession(slot)
		}
		return math.MaxInt64
	}
	w.sendBackpressureFrame(&sender, pressureOn)
	w.sendBackpressureFrame(&sender, pressureExtend)
	return w.now + w.slowReaderPauseNanos()
}
