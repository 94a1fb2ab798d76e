package syncstate

import (
	"maps"
	"time"
)

// Never is later than every deadline, and leaves room for additions.
const Never time.Duration = 1 << 61

const (
	// maxHeldEvents limits the events that a Machine holds until it can apply them. Beyond it, the
	// Machine drops them and treats them as missed.
	maxHeldEvents = 1024
	// suspectPeriod is how long events may go missing without a further notice after unreachable or
	// no_start.
	suspectPeriod = 10 * time.Minute
	// missedJitter is the number of spacings over which loads are spread when all viewers of a
	// topic have missed an event.
	missedJitter = 4
	// retryBase is doubled for each failure in a row, and then bounds the pause before a retry.
	retryBase = 250 * time.Millisecond
)

// Settings configures a Machine with the state S and events of type E. All durations are positive,
// and at most Never.
type Settings[S, E any] struct {
	Apply          func(S, E) (S, error) // nil if every event causes a load
	Refresh        time.Duration         // the longest time between two loads
	SuspectRefresh time.Duration         // the time over which loads are spread when all clients need one
	Patience       time.Duration         // how long the first load waits for the subscription
	Spacing        time.Duration         // the shortest pause between two loads
	Hole           time.Duration         // how long a later version waits for the missing ones
	MaxBackoff     time.Duration         // the longest pause before a retry
	Random         func() float64        // returns a number in [0, 1)
}

// View is the part of a Machine that the application sees.
type View[S any] struct {
	State    S
	Revision uint64 // counts the changes of State; it is 0 until the first load has succeeded
	Stale    bool
	Err      error // the failure of the latest load or of Apply
}

type heldEvent[E any] struct {
	event   E
	arrival time.Duration
}

type subscriptionState uint8

const (
	pending subscriptionState = iota
	confirmed
	suspended // nothing is loaded
)

// Machine is the state of one sync.
type Machine[S, E any] struct {
	settings Settings[S, E]
	view     View[S]
	version  int64
	canApply bool // version is that of the state
	held     map[int64]heldEvent[E]
	loading  bool
	failures int
	missed   bool // events have been missed since the latest load began, so its result is stale too

	subscription subscriptionState
	hasOutage    bool          // the client is retrying to connect or subscribe
	outageAt     time.Duration // when hasOutage was last true

	loadAt       time.Duration
	requested    bool // the next load is urgent, so further reasons do not move it
	pauseUntil   time.Duration
	holeAt       time.Duration
	suspectSince time.Duration
}

// New returns a Machine whose first load is due at Subscribed, or after Settings.Patience.
func New[S, E any](settings Settings[S, E]) *Machine[S, E] {
	return &Machine[S, E]{
		settings: settings, held: map[int64]heldEvent[E]{}, loadAt: settings.Patience, requested: true,
		holeAt: Never, outageAt: -Never, suspectSince: -Never,
	}
}

// View returns the current state.
func (m *Machine[S, E]) View() View[S] {
	view := m.view
	view.Stale = view.Stale || m.subscription != confirmed || m.hasOutage
	return view
}

// Deadline returns the time of the next call of Poll.
func (m *Machine[S, E]) Deadline() time.Duration { return min(m.holeAt, m.nextLoad()) }

func (m *Machine[S, E]) nextLoad() time.Duration {
	if m.loading || m.subscription == suspended {
		return Never
	}
	return max(m.loadAt, m.pauseUntil)
}

// Poll reports whether a load has to start now. Its outcome goes to Succeed or Fail.
func (m *Machine[S, E]) Poll(now time.Duration) bool {
	if now >= m.holeAt {
		m.holeAt = Never
		m.view.Stale = true
		// Only the result of a running load shows whether the held events follow a hole.
		if !m.loading {
			m.miss(now)
		}
	}
	if now < m.nextLoad() {
		return false
	}
	interval := m.settings.Refresh
	if suspectFor := now - m.suspectSince; suspectFor < suspectPeriod {
		interval = min(interval, 2*max(m.settings.SuspectRefresh, suspectFor))
	}
	m.loadAt = now + interval - m.randomUpTo(interval/4)
	m.loading = true
	m.requested = false
	m.missed = false
	m.dropHeld()
	return true
}

// SetOutage records whether the client is retrying to connect or subscribe after a failure.
func (m *Machine[S, E]) SetOutage(now time.Duration, hasOutage bool) {
	if hasOutage || m.hasOutage {
		m.outageAt = now
	}
	m.hasOutage = hasOutage
}

// Subscribed handles the confirmation of the subscription. A load that began earlier may lack
// events.
func (m *Machine[S, E]) Subscribed(now time.Duration) {
	if m.subscription == suspended {
		m.outageAt = now
	}
	m.subscription = confirmed
	switch {
	case m.view.Revision == 0 && !m.loading:
		m.loadAt = now
	case m.followsOutage(now):
		m.missWithAllClients(now)
	default:
		m.miss(now)
	}
}

// Unsubscribed handles a refusal that a new token may overcome.
func (m *Machine[S, E]) Unsubscribed() {
	if m.subscription == confirmed {
		m.subscription = pending
	}
}

// Suspend forgets the running load and the planned one, and starts none until Subscribed.
func (m *Machine[S, E]) Suspend() {
	m.subscription = suspended
	m.loading = false
	m.loadAt = Never
	m.requested = false
	m.missed = false
	m.dropHeld()
}

// Receive handles an event. hasVersion is false if it has no valid version.
func (m *Machine[S, E]) Receive(now time.Duration, event E, version int64, hasVersion bool) {
	if m.settings.Apply == nil || !hasVersion {
		m.request(now, m.settings.Spacing)
		return
	}
	if _, isHeld := m.held[version]; isHeld || (!m.loading && m.isOld(version)) {
		return
	}
	m.held[version] = heldEvent[E]{event, now}
	m.holeAt = min(m.holeAt, now+m.settings.Hole)
	if m.applyHeld(now) {
		m.timeOldestHeld()
	}
	if len(m.held) > maxHeldEvents {
		m.dropHeld()
		m.miss(now)
	}
}

// Gap handles a gap notice.
func (m *Machine[S, E]) Gap(now time.Duration, reason string, complete bool) {
	if complete {
		return
	}
	if reason == "unreachable" || reason == "no_start" {
		m.suspectSince = now
	}
	isOfOneEvent := reason == "dropped" || reason == "out_of_order"
	if !isOfOneEvent && (now-m.suspectSince < suspectPeriod || m.followsOutage(now)) {
		m.missWithAllClients(now)
	} else {
		m.miss(now)
	}
}

// Succeed handles the result of the running load.
func (m *Machine[S, E]) Succeed(now time.Duration, state S, version int64) {
	m.view = View[S]{State: state, Revision: m.view.Revision + 1, Stale: m.missed}
	m.version = version
	m.canApply = true
	m.failures = 0
	m.finishLoad(now, 0)
}

// Fail handles the failure or the timeout of the running load.
func (m *Machine[S, E]) Fail(now time.Duration, err error) {
	m.view.Err = err
	m.view.Stale = true
	m.failures++
	m.request(now, 0)
	m.finishLoad(now, min(retryBase<<min(m.failures, 16), m.settings.MaxBackoff)/2)
}

func (m *Machine[S, E]) finishLoad(now, backoff time.Duration) {
	pause := max(m.settings.Spacing, backoff)
	m.loading = false
	m.pauseUntil = now + pause + m.randomUpTo(pause)
	maps.DeleteFunc(m.held, func(version int64, _ heldEvent[E]) bool { return m.isOld(version) })
	m.applyHeld(now)
	m.timeOldestHeld()
}

func (m *Machine[S, E]) isOld(version int64) bool { return m.canApply && version <= m.version }

// applyHeld applies the held events that follow the state, and reports whether there were any.
func (m *Machine[S, E]) applyHeld(now time.Duration) bool {
	before := m.version
	for m.canApply && !m.loading {
		next, ok := m.held[m.version+1]
		if !ok {
			break
		}
		m.version++
		delete(m.held, m.version)
		state, err := m.settings.Apply(m.view.State, next.event)
		if err != nil {
			m.view.Err = err
			m.canApply = false
			m.miss(now)
			break
		}
		m.view.State = state
		m.view.Revision++
	}
	return m.version != before
}

func (m *Machine[S, E]) timeOldestHeld() {
	m.holeAt = Never
	for _, held := range m.held {
		m.holeAt = min(m.holeAt, held.arrival+m.settings.Hole)
	}
}

func (m *Machine[S, E]) dropHeld() {
	clear(m.held)
	m.holeAt = Never
}

func (m *Machine[S, E]) miss(now time.Duration) {
	m.view.Stale = true
	m.missed = true
	m.request(now, missedJitter*min(m.settings.Spacing, Never/missedJitter))
}

func (m *Machine[S, E]) followsOutage(now time.Duration) bool {
	return m.hasOutage || now-m.outageAt < m.settings.SuspectRefresh
}

// missWithAllClients schedules a load that is not urgent. Only the first notice draws a time,
// because the earliest of several would not be spread evenly.
func (m *Machine[S, E]) missWithAllClients(now time.Duration) {
	if !m.missed && !m.requested {
		m.loadAt = min(m.loadAt, now+m.randomUpTo(min(m.settings.Refresh, m.settings.SuspectRefresh)))
	}
	m.view.Stale = true
	m.missed = true
}

// request schedules a load within jitter.
func (m *Machine[S, E]) request(now, jitter time.Duration) {
	if !m.requested {
		m.requested = true
		m.loadAt = min(m.loadAt, now+m.randomUpTo(jitter))
	}
}

func (m *Machine[S, E]) randomUpTo(limit time.Duration) time.Duration {
	return time.Duration(m.settings.Random() * float64(limit))
}
