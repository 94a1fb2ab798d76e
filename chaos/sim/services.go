package sim

import (
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The feature services runs the replicas of a service, and callers with timeouts. All replicas but
// the first fall sick now and then. Their handlers ignore INTERRUPT, and respond when they have
// ended. The ledger checks these calls like all others, and check_services.go adds the rules for
// concurrency limits and skipping.

const (
	replicaCount       = 3
	serviceCallerCount = 2
	serviceCallTimeout = time.Second
	maxSicknessTime    = 15 * time.Second
)

var (
	unlimitedProcedure = procedure{pattern{wamp.Exact, "s.unlimited"}, wamp.RoundRobin, 0}
	serviceProcedures  = []procedure{
		unlimitedProcedure,
		{pattern{wamp.Exact, "s.limited"}, wamp.RoundRobin, 2},
		{pattern{wamp.Exact, "s.random"}, wamp.Random, 1},
	}
)

// sickness is the condition of a replica.
type sickness uint8

const (
	notSick    sickness = iota
	frozen              // it neither reads nor responds
	deadlocked          // it reads, but no handler ends
	slowed              // most handlers take longer than the callers wait
	throwing            // its handlers fail at once
)

// replica is a process that registers serviceProcedures. It has one session at a time.
type replica struct {
	workload  *workload
	session   *session
	sickness  sickness
	sickUntil int64
}

func serviceHooks(*World) featureHooks {
	var checker serviceChecker
	start := func(wl *workload) {
		checker.ledger = wl.ledger
		for i := range replicaCount {
			r := &replica{workload: wl}
			checker.replicas = append(checker.replicas, r)
			wl.world.repeat(time.Second, r.stayConnected)
			if i > 0 {
				wl.world.repeat(8*time.Second, r.maybeFallSick)
			}
		}

		for range serviceCallerCount {
			c := &serviceCaller{workload: wl}
			wl.world.repeat(wl.world.plan.interval(withServices, 200*time.Millisecond), c.act)
		}

		wl.world.repeat(time.Second, checker.check)
	}
	return featureHooks{start: start}
}

// reconnected returns s while it lasts, and then a new session on a random node, or nil.
func (wl *workload) reconnected(s *session) *session {
	if wl.clients.isStopped || (s != nil && s.state != sessionEnded) {
		return s
	}

	node := wl.world.random.IntN(wl.nodeCount())
	if !wl.acceptsClients(node) {
		return nil
	}
	return wl.clients.newSession(node)
}

func (r *replica) stayConnected() {
	s := r.workload.reconnected(r.session)
	if s == nil || s == r.session {
		return
	}

	r.session = s
	s.replica = r
	s.afterWelcome = func() {
		for _, p := range serviceProcedures {
			s.register(p, 0)
		}
	}
}

func (r *replica) maybeFallSick() {
	w := r.workload.world
	s := r.session
	if r.workload.clients.isStopped || w.now <= r.sickUntil || s == nil || s.state != sessionOpen {
		return
	}
	if w.withProbability(0.05) { // perhaps with handlers that still hold places
		s.disconnect()
		return
	}

	duration := w.randomDuration(time.Second, maxSicknessTime)
	r.sickness = pickRandom(w.random, []sickness{notSick, frozen, deadlocked, slowed, throwing, throwing})
	if r.sickness == frozen {
		duration = min(duration, time.Duration(maxStallNanos))
		s.stopReadingFor(duration)
	}
	r.sickUntil = w.now + int64(duration)
	w.logf("session %v has the sickness %d for %v", s, r.sickness, duration)
}

func (r *replica) suffersFrom(s sickness) bool {
	return r.sickness == s && r.workload.world.now < r.sickUntil
}

// startHandler runs the handler of an invocation.
func (r *replica) startHandler(v *invocation) {
	w := r.workload.world
	r.workload.ledger.checkConcurrencyLimit(v)

	duration := w.randomDuration(0, 100*time.Millisecond)
	if r.suffersFrom(slowed) {
		duration = w.randomDuration(serviceCallTimeout/2, 4*serviceCallTimeout)
	}
	w.scheduleAfter(duration, func() {
		if r.suffersFrom(frozen) || r.suffersFrom(deadlocked) {
			w.scheduleAt(r.sickUntil, func() { r.endHandler(v) })
		} else {
			r.endHandler(v)
		}
	})
}

func (r *replica) endHandler(v *invocation) {
	s := v.session
	if s.state != sessionOpen || v.respondedAt != 0 {
		return
	}

	countIf(&r.workload.ledger.counters.LateResponses, v.interruptedAt != 0)
	if r.suffersFrom(throwing) {
		s.failInvocationWith(v, wamp.ErrRuntime)
		return
	}

	v.respondedAt = s.now()
	payload := encodeTagPayload(s.serializer, v.call.messageTag, 0)
	s.conn.send(codec.AppendYield(nil, s.serializer, v.requestID, false, payload))
}

// serviceCaller calls serviceProcedures. Either it or the router enforces each call's timeout.
type serviceCaller struct {
	workload *workload
	session  *session
}

func (c *serviceCaller) act() {
	w := c.workload.world
	c.session = c.workload.reconnected(c.session)
	s := c.session
	if c.workload.clients.isStopped || s == nil || s.state != sessionOpen {
		return
	}
	if w.withProbability(0.005) {
		s.disconnect()
		return
	}

	uri := unlimitedProcedure.uri
	if w.withProbability(0.5) {
		uri = pickRandom(w.random, serviceProcedures[1:]).uri
	}
	if w.withProbability(0.3) {
		s.call(uri, serviceCallTimeout)
		return
	}

	x := s.call(uri, 0)
	mode := pickRandom(w.random, []wamp.CancelMode{
		wamp.CancelKillNoWait, wamp.CancelKillNoWait, wamp.CancelKillNoWait, wamp.CancelSkip, wamp.CancelKill,
	})
	w.scheduleAfter(serviceCallTimeout, func() {
		if s.state == sessionOpen && x.respondedAt == 0 {
			x.cancelledAt = s.now()
			x.cancelMode = mode
			s.conn.send(codec.AppendTimeoutCancel(nil, s.serializer, x.requestID, mode))
		}
	})
}
