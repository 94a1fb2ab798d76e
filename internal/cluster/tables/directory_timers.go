package tables

import "container/heap"

// realmTimers holds the time at which each realm next needs Directory.Tick, so that a tick visits
// only the realms that are due. The zero value has no timers.
type realmTimers struct {
	timers    []realmTimer // a heap, with the earliest first
	positions []int32      // by realm index: the position in timers plus one, or 0 without a timer
}

type realmTimer struct {
	at    int64
	realm int
}

// setBy makes a realm due at the given time, unless it is due earlier.
func (rt *realmTimers) setBy(realm int, at int64) {
	for realm >= len(rt.positions) {
		rt.positions = append(rt.positions, 0)
	}

	i := int(rt.positions[realm]) - 1
	switch {
	case i < 0:
		heap.Push(rt, realmTimer{at, realm})
	case at < rt.timers[i].at:
		rt.timers[i].at = at
		heap.Fix(rt, i)
	}
}

// takeDue removes the timers that are due, and returns their realms.
func (rt *realmTimers) takeDue(now int64) (realms []int) {
	for len(rt.timers) > 0 && rt.timers[0].at <= now {
		realms = append(realms, heap.Pop(rt).(realmTimer).realm)
	}
	return realms
}

// earliest returns the time of the first timer, or 0 if there is none.
func (rt *realmTimers) earliest() int64 {
	if len(rt.timers) == 0 {
		return 0
	}
	return rt.timers[0].at
}

func (rt *realmTimers) Len() int { return len(rt.timers) }

func (rt *realmTimers) Less(i, j int) bool { return rt.timers[i].at < rt.timers[j].at }

func (rt *realmTimers) Swap(i, j int) {
	rt.timers[i], rt.timers[j] = rt.timers[j], rt.timers[i]
	rt.positions[rt.timers[i].realm] = int32(i + 1)
	rt.positions[rt.timers[j].realm] = int32(j + 1)
}

func (rt *realmTimers) Push(x any) {
	t := x.(realmTimer)
	rt.timers = append(rt.timers, t)
	rt.positions[t.realm] = int32(len(rt.timers))
}

func (rt *realmTimers) Pop() any {
	last := rt.timers[len(rt.timers)-1]
	rt.timers = rt.timers[:len(rt.timers)-1]
	rt.positions[last.realm] = 0
	return last
}
