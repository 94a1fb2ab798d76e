package sim

import (
	"iter"
	"slices"
	"time"

	"kleeblatt/internal/testing/simnode"
)

// A real node drains and reloads on goroutines that block. The simulator runs the same code as
// coroutines. Only an event of the world resumes one, and waits until it blocks again, so a run
// remains deterministic.

const (
	// defaultDrainTimeout is the default of drain_timeout.
	defaultDrainTimeout = 8 * time.Second
	// maxGracefulShutdownTime is the longest time that shutDownGracefully takes.
	maxGracefulShutdownTime = defaultDrainTimeout + 2*time.Second
	// pausePollInterval is how often a coroutine of a paused process tries to continue.
	pausePollInterval = 20 * time.Millisecond
)

// shutDownGracefully drains the process with the default drain_timeout.
func (p *process) shutDownGracefully() { p.drain(defaultDrainTimeout) }

// drain runs the node's drain with a drain_timeout and a random drain_delay, and then ends the
// process.
func (p *process) drain(timeout time.Duration) {
	w := p.site.world
	if p.hasExited || p.isShuttingDown {
		return
	}

	if p.isServing {
		w.faultJournal.recordSiteDown(p.site)
	}
	p.isShuttingDown = true
	p.isServing = false
	p.shutdownIncident = w.faultJournal.beginIncident(gracefulRestart)
	w.counters.Leaves++
	w.aimer.onTransition(processLeaving, p.site)

	delay := pickRandom(w.random, []time.Duration{0, 0, min(timeout/8, time.Second)})
	w.logf("%v leaves within %v, after a delay of %v", p, timeout, delay)
	expiresAt := w.now + int64(timeout)
	p.system.run(func() { p.simNode.Core.Drain(timeout, delay) }, func() {
		if p.exitsWithBacklog && w.now >= expiresAt { // the replicas may never learn that their copies are final
			p.shutdownIncident.faultSeverity = max(p.shutdownIncident.faultSeverity, crashWithClosedSockets)
		}
		p.shutdownComplete = true
		p.kill()
	})
}

// reload changes the realms of the process's configuration, and runs the node's reload. It then
// calls done, unless the process has ended. Like a real node, it first waits for a reload in
// progress.
func (p *process) reload(change func(*simnode.Config), done func()) {
	p.system.run(func() {
		for p.isReloading {
			p.system.Sleep(time.Millisecond)
		}
		p.isReloading = true

		p.site.world.logf("%v reloads", p)
		change(&p.config)
		configs, templates, err := p.config.RealmConfigs()
		if err != nil {
			panic(err)
		}
		p.simNode.Core.Reload(configs, templates, nil)

		p.isReloading = false
		p.reloadedAt = p.site.world.now
	}, done)
}

// reloadHooks reloads unchanged configurations, which only a client in the middle of a login may
// notice.
func reloadHooks(w *World) featureHooks {
	var reloadNext func()
	reloadNext = func() {
		p := pickRandom(w.random, w.sites).process
		if p != nil {
			p.reload(func(*simnode.Config) {}, func() {})
		}
		w.scheduleAfter(w.plan.interval(withReloads, w.randomDuration(0, 4*time.Second)), reloadNext)
	}

	return featureHooks{start: func(*workload) { reloadNext() }}
}

// virtualSystem implements node.System for a process.
type virtualSystem struct {
	process    *process
	coroutines []*coroutine // those that have not finished
	current    *coroutine   // the one that was resumed last
}

// coroutine is a drain or reload in progress.
type coroutine struct {
	next  func() (struct{}, bool)
	yield func(struct{}) bool
	stop  func()
	done  func()
}

// coroutineStopped is the panic value that unwinds a coroutine when its process or the run ends.
type coroutineStopped struct{}

// run starts f as a coroutine, and calls done when f has returned.
func (s *virtualSystem) run(f, done func()) {
	x := &coroutine{done: done}
	x.next, x.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if cause := recover(); cause != nil && cause != (coroutineStopped{}) {
				panic(cause)
			}
		}()

		x.yield = yield
		f()
	})

	s.coroutines = append(s.coroutines, x)
	s.resumeAfter(0, x)
}

func (s *virtualSystem) resumeAfter(d time.Duration, x *coroutine) {
	s.process.site.world.scheduleAfter(d, func() {
		switch {
		case s.process.hasExited || !slices.Contains(s.coroutines, x):
		case s.process.isPaused:
			s.resumeAfter(pausePollInterval, x)
		default:
			s.current = x
			_, isBlocked := x.next()
			if !isBlocked {
				s.coroutines = slices.DeleteFunc(s.coroutines, func(other *coroutine) bool { return other == x })
				x.done()
			}
		}
	})
}

func (s *virtualSystem) block() {
	isResumed := s.current.yield(struct{}{})
	if !isResumed {
		panic(coroutineStopped{})
	}
}

// stopCoroutines ends the unfinished coroutines, which would otherwise leak.
func (s *virtualSystem) stopCoroutines() {
	for _, x := range s.coroutines {
		x.stop()
	}
	s.coroutines = nil
}

func (s *virtualSystem) Now() time.Time { return time.Unix(0, s.process.site.world.now) }

func (s *virtualSystem) Sleep(d time.Duration) {
	s.resumeAfter(d, s.current)
	s.block()
}

func (s *virtualSystem) RunAndWait(loop int, f func()) {
	p := s.process
	x := s.current

	p.simNode.Later(loop, func() {
		f()
		if !p.isExiting && p.simNode.Cluster().IsSealed() {
			p.isExiting = true
			p.recordBacklogAtExit()
			if p.onExiting != nil {
				p.onExiting()
			}
		}

		s.resumeAfter(0, x)
	})
	s.block()
}

// StopAcceptingClients does nothing, because simulated clients connect only to a node that is
// serving.
func (s *virtualSystem) StopAcceptingClients() {}

func (s *virtualSystem) StopAccepting() { s.process.refusesLinks = true }

// ExtendLinger does nothing, because a simulated connection delivers all its queued output.
func (s *virtualSystem) ExtendLinger(time.Duration) {}

func (s *virtualSystem) Connections() (n int64) {
	for _, l := range s.process.loops {
		n += int64(len(l.connEnds) - len(l.freeConnIndexes))
	}
	return n
}

// WatchClosingClients counts every client as active, because simulated clients do not sleep.
func (s *virtualSystem) WatchClosingClients() func() bool { return func() bool { return true } }
