package worker

import "slices"

// timerKind says what is due.
type timerKind uint8

const (
	helloTimer    timerKind = iota + 1 // slot, key: its connection
	keyTimer                           // slot, key: its connection; the keys that its login waits for may have arrived
	goodbyeTimer                       // slot, key: its connection
	episodeTimer                       // slot, key: its connection; publishers have waited long enough for it
	expiryTimer                        // slot, key: its connection; its token has expired
	rateTimer                          // slot, key: its connection; it has been held up long enough for its rate
	pauseTimer                         // slot, key: its connection; a receiver elsewhere kept it waiting long enough
	nodeTimer                          // key: the node; its link has been waited for long enough
	drainTimer                         // calls under way may be over
	leaveTimer                         // sessions that have ended have more to give back
	newestTimer                        // key: see newest; a session may be sent another event of a topic
	storeTimer                         // the event store has work, or something has waited long enough for it
	heldTimer                          // slot, key: its connection; too many events wait for its resume
	positionTimer                      // slot, key: its connection; its position is too large for it
	lingerTimer                        // key: a user, slot: bytes; what an ended session left in the tables is gone
	repairTimer                        // key: see repairs; a topic that has had a retained testament is due for a check
	replayTimer                        // retained events are waiting to be sent
	pacingTimer                        // the calls that pause their callees have to be checked
	reviewTimer                        // the review after a reload has more to check
)

// timer is one deadline. It may outlive its reason: whoever handles it checks that the reason still holds.
type timer struct {
	at   int64
	key  uint64
	slot uint32
	kind timerKind
}

// timers is a binary heap by time.
type timers struct {
	heap    []timer
	wakeAt  int64 // the time of the last FxWakeAt; 0 after a tick
	pruneAt int   // how many there have to be for prune to look at them
}

// pruneMin is how many timers are not worth looking at.
const pruneMin = 256

// prune takes out those whose reason is gone, whenever their number has doubled. So a crowd that joins leaves no timer
// for each client.
func (t *timers) prune(over func(timer) bool) {
	if len(t.heap) < max(t.pruneAt, pruneMin) {
		return
	}
	t.heap = slices.DeleteFunc(t.heap, over)
	t.pruneAt = 2 * len(t.heap)
	for i := len(t.heap)/2 - 1; i >= 0; i-- {
		t.sink(i, t.heap[i])
	}
}

// next is the earliest deadline, 0 if there is none.
func (t *timers) next() int64 {
	if len(t.heap) == 0 {
		return 0
	}
	return t.heap[0].at
}

func (t *timers) add(x timer) {
	t.heap = append(t.heap, x)
	i := len(t.heap) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if t.heap[parent].at <= x.at {
			break
		}
		t.heap[i] = t.heap[parent]
		i = parent
	}
	t.heap[i] = x
}

// due takes the earliest deadline out if it has passed.
func (t *timers) due(now int64) (timer, bool) {
	if len(t.heap) == 0 || t.heap[0].at > now {
		return timer{}, false
	}
	first := t.heap[0]
	last := t.heap[len(t.heap)-1]
	t.heap = t.heap[:len(t.heap)-1]
	if len(t.heap) > 0 {
		t.sink(0, last)
	}
	return first, true
}

func (t *timers) sink(i int, x timer) {
	n := len(t.heap)
	for {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && t.heap[child+1].at < t.heap[child].at {
			child++
		}
		if t.heap[child].at >= x.at {
			break
		}
		t.heap[i] = t.heap[child]
		i = child
	}
	t.heap[i] = x
}
