package route

import "sync/atomic"

// MaxRetainedEventBytes bounds the frame of a retained event, because an element of the tables is
// limited to 32 KiB.
const MaxRetainedEventBytes = 28 << 10

// pendingEventBytes exceeds the memory that a retained event takes besides its frame and topic.
const pendingEventBytes = 1200

// RetainedRoom lets a worker see that the cluster loop will retain an event. It has the limits of a
// realm, and the publications that the workers have submitted and the loop has not applied yet. Any
// goroutine may use it. The zero value has no room.
type RetainedRoom struct{ maxEvents, maxBytes, pendingBytes atomic.Int64 }

// SetLimits sets the limits of each realm.
func (r *RetainedRoom) SetLimits(events, bytes int) {
	r.maxEvents.Store(int64(events))
	r.maxBytes.Store(int64(bytes))
}

// Submit is called with a publication's OpRetain before the cluster loop gets it.
func (r *RetainedRoom) Submit(op *Op) { r.pendingBytes.Add(pendingCost(len(op.Element))) }

// Complete is called when the cluster loop has applied or refused an OpRetain.
func (r *RetainedRoom) Complete(op *Op) {
	if op.Version != 0 { // a testament has none, and is not submitted
		r.pendingBytes.Add(-pendingCost(len(op.Element)))
	}
}

func pendingCost(frameBytes int) int64 { return int64(pendingEventBytes + 2*frameBytes) }

// HasRoomToRetain reports whether a frame of that size can be retained, even if it and all pending
// publications replace nothing. A sixteenth of each limit is left for the events that other workers
// and nodes add meanwhile.
func (r *Realms) HasRoomToRetain(realm *Realm, frameBytes int) bool {
	room := &r.RetainedRoom
	// An event that stops being pending is in the snapshot by then, so this is read first.
	pending := room.pendingBytes.Load() + pendingCost(frameBytes)
	events, bytes := realm.Retained().Live()
	maxEvents, maxBytes := room.maxEvents.Load(), room.maxBytes.Load()

	return frameBytes <= MaxRetainedEventBytes &&
		int64(events)+pending/pendingEventBytes <= maxEvents-maxEvents/16 &&
		int64(bytes)+pending <= maxBytes-maxBytes/16 &&
		!r.Retained.NeedsReserve(int(pending+r.Retained.Limit()/16))
}
