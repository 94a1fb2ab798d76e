package pertopic

import (
	"slices"

	"kleeblatt/internal/route/wire"
)

// The time of an event is provisional if the nodes' clocks had no majority (Host.StampLead). Such a
// time is one millisecond after the event's ordering timestamp, which no other time exceeds. Older
// releases thus store and forward the mark.

func hasProvisionalTime(r wire.HistoryRecord) bool { return r.At == r.Stamp/1e3+1 }

// stampNewEvent returns the ordering timestamp and the wall-clock time of a local publication.
func (c *orderingClock) stampNewEvent() (stamp, at int64) {
	lead, isProvisional := c.host.StampLead()
	at = max(c.host.WallMillis()+lead, 0)
	c.advanceAndAnnounce(at * 1e3)
	stamp = c.nextTimestamp(c.host.Now())
	if isProvisional {
		at = stamp/1e3 + 1
	}
	return stamp, at
}

// RedateFutureEvents reports that Host.ClocksAgree has become true.
func (h *Histories) RedateFutureEvents() { h.unscannedTopicCount = h.store.Len() }

// redateFutureEvents gives the events of t whose provisional time is in the future the current
// time, if the clocks agree. Each copy does so by itself, because digests do not cover the time.
func (h *Histories) redateFutureEvents(wallMillis int64, t *Topic) {
	future := t.recordsSince(wallMillis * 1e3)
	if !slices.ContainsFunc(future, hasProvisionalTime) || !h.host.ClocksAgree() {
		return
	}

	h.store.editLog(wallMillis, t, func(e logEditor) {
		for i := range future {
			if !hasProvisionalTime(future[i]) {
				continue
			}
			future[i].At = wallMillis
			if e.changeListener != nil {
				e.changeListener.EventRewritten(e.key, future[i])
			}
		}
	})
}
