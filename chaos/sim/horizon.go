package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With the feature horizon, a run is followed by a second world with correct clocks. Its nodes
// restart one by one, behind a partition or all at once, with or without their disks. Then:
//
//   - A token whose revocation all nodes have confirmed is refused by every node that serves
//     clients, even if all copies of the revocation are lost.
//   - Any other token is admitted, unless all nodes have lost their memory and disks since it was
//     issued. In a rolling restart, that holds as soon as a node is ready. Otherwise it holds once
//     the node has reached its peers.
//
// The first rule has two exceptions, which the scene therefore avoids: tokens without iat, and
// disks that are intact but lack a later revocation.

const (
	ruleHorizon = "the horizon of the revocations"

	horizonFaults = 4
	// horizonMergeTime is how long nodes that can reach each other may take to share a horizon.
	horizonMergeTime = 15 * time.Second
)

// horizonScene is such a world.
type horizonScene struct {
	world    *World
	counters *strictnessCounters
	disks    map[*site]*durable.MemoryStorage // nil if the realms are not durable

	userCount int
	// the tokens that must be refused, and those that must be admitted
	bannedTokens, validTokens []horizonToken
}

type horizonToken struct{ user, signed string }

func horizonHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		random := outer.randomFor("horizon scene")
		nodes := pickRandom(random, []int{1, 2, 3, 3})
		w := NewWorld(Options{Seed: outer.options.Seed, Nodes: nodes, Durable: true, Trace: outer.options.Trace})
		w.healthHistory.world = w
		w.faultInjector.world = w
		w.params.maxFailureReportDelay = 5 * time.Second
		for _, x := range w.sites {
			x.clockSkew = 0
		}

		s := &horizonScene{world: w, counters: &outer.counters.strictness}
		if random.IntN(3) > 0 {
			s.disks = map[*site]*durable.MemoryStorage{}
		}
		w.hooks = append(w.hooks, featureHooks{configure: s.configure, onProcessExit: s.onProcessExit})

		s.play()
		for _, v := range w.result().Violations {
			outer.reportViolation("%s: at %s", ruleHorizon, v)
		}
	}}
}

func (s *horizonScene) configure(p *process, c *simnode.Config) {
	onReady := c.Ready
	c.Ready = func() {
		onReady()
		s.world.scheduleAfter(0, func() { s.tryTokens(p.site, s.bannedTokens, false) })
	}
	if s.disks == nil {
		return
	}

	if s.disks[p.site] == nil {
		s.disks[p.site] = new(durable.MemoryStorage)
	}
	c.Durable = true
	c.Storage = s.disks[p.site]
	c.Commit = p.commitToHealthyDisk
	c.ExpectedPeers = len(s.world.sites) - 1
}

func (s *horizonScene) onProcessExit(p *process) {
	if p.shutdownComplete {
		p.flushStorage(true)
	}
}

func (s *horizonScene) play() {
	w := s.world
	w.startAll()
	s.awaitMerge()

	faults := []func(){s.restartAllAtOnce}
	if len(w.sites) > 1 {
		faults = append(faults, s.restartOneByOne, s.restartBehindPartition)
	}

	for i := 0; i < horizonFaults && len(w.violations) == 0; i++ {
		s.validTokens = append(s.validTokens, s.issueToken())
		s.banUser()
		pickRandom(w.random, faults)()

		for _, x := range w.sites {
			s.checkTokens(x)
		}
	}
}

// issueToken returns a token of a new user.
func (s *horizonScene) issueToken() horizonToken {
	s.userCount++
	user := fmt.Sprint("user", s.userCount)
	now := s.world.sites[0].wallClockMillis()
	claims := fmt.Sprintf(`{"sub":%q,"iat":%d.%03d,"exp":%d}`, user, now/1000, now%1000, now/1000+3600)
	return horizonToken{user, simnode.Token(claims)}
}

// banUser returns as soon as the result has arrived, so that a crash can precede a late commit.
func (s *horizonScene) banUser() {
	w := s.world
	t := s.issueToken()
	w.advanceRandomTime(time.Second, 2*time.Second)

	// A restarted node can be ready before membership has introduced it to every peer.
	s.await("the nodes do not reach each other", func() bool {
		return !slices.ContainsFunc(w.sites, func(a *site) bool {
			return slices.ContainsFunc(w.sites, func(b *site) bool { return a != b && !a.process.canReach(b.process) })
		})
	})

	var reply []any
	c := w.connectJSON(pickRandom(w.random, w.sites), tokenRealm)
	c.request(func(m []any) { reply = m }, wamp.Call, `{},%q,[%q]`, wamp.ProcedureRevokeUser, t.user)
	w.stepUntil(callTimeout, func() bool { return reply != nil })
	c.conn.close()

	if reply == nil || !isConfirmedByAll(reply, len(w.sites)) {
		w.reportViolation("the revocation of %s in a healthy cluster returns %v", t.user, reply)
	}
	s.bannedTokens = append(s.bannedTokens, t)
}

// restartOneByOne waits only for the readiness of each node, as an orchestrator does.
func (s *horizonScene) restartOneByOne() {
	w := s.world
	w.logf("fault: a rolling restart")

	for _, x := range w.sites {
		if w.withProbability(0.5) {
			x.process.shutDownGracefully()
		} else {
			x.process.kill()
		}
		s.await("a node does not exit", func() bool { return x.process == nil })
		if w.withProbability(0.5) {
			delete(s.disks, x)
		}

		w.advanceRandomTime(0, 2*time.Second)
		x.start()
		s.await("a node does not become ready", func() bool { return x.process.isServing })
		s.checkTokens(x)
	}
}

// restartAllAtOnce kills all nodes, and loses none, some or all of their disks.
func (s *horizonScene) restartAllAtOnce() {
	w := s.world
	lossProbability := pickRandom(w.random, []float64{0, 0.5, 1})
	for _, x := range w.sites {
		x.process.kill()
		if w.withProbability(lossProbability) {
			delete(s.disks, x)
		}
	}

	w.logf("fault: all nodes are killed, and %d disks remain", len(s.disks))
	if len(s.disks) == 0 {
		s.counters.HorizonTotalLosses++
		s.validTokens = nil
	}

	maxPause := pickRandom(w.random, []time.Duration{time.Second, 20 * time.Second})
	for _, i := range w.random.Perm(len(w.sites)) {
		w.advanceRandomTime(0, maxPause)
		w.sites[i].start()
	}
	s.awaitMerge()
}

// restartBehindPartition makes a node serve clients without a disk, and before it has reached a
// peer.
func (s *horizonScene) restartBehindPartition() {
	w := s.world
	x := pickRandom(w.random, w.sites)
	w.logf("fault: %s restarts behind a partition", x.name)
	setPartition := func(on bool) {
		for _, other := range removeFromList(slices.Clone(w.sites), x) {
			w.network.setPairBlocked(x, other, on)
		}
	}

	x.process.kill()
	delete(s.disks, x)
	setPartition(true)
	x.start()
	s.await("an isolated node does not become ready", func() bool { return x.process.isServing })

	w.advanceRandomTime(time.Second, 2*time.Second)
	setPartition(false)
	s.awaitMerge()
}

func (s *horizonScene) awaitMerge() {
	w := s.world
	s.await("the nodes do not become ready", func() bool {
		return !slices.ContainsFunc(w.sites, func(x *site) bool { return x.process == nil || !x.process.isServing })
	})
	w.advanceRandomTime(horizonMergeTime, horizonMergeTime)
}

func (s *horizonScene) await(failure string, ok func() bool) {
	if !s.world.waitFor(nodesReadyTimeout, ok) {
		s.world.reportViolation("%s", failure)
	}
}

// checkTokens logs in with all tokens, and waits for the outcomes.
func (s *horizonScene) checkTokens(at *site) {
	clients := slices.Concat(s.tryTokens(at, s.bannedTokens, false), s.tryTokens(at, s.validTokens, true))
	s.await("a login has no result", func() bool {
		return !slices.ContainsFunc(clients, func(c *jsonClient) bool { return !c.conn.isClosed })
	})
}

// tryTokens starts a login with each token. The clients close when they have finished.
func (s *horizonScene) tryTokens(at *site, tokens []horizonToken, areValid bool) (clients []*jsonClient) {
	w := s.world
	for _, t := range tokens {
		c := w.connectJSON(at, tokenRealm)
		c.token = t.signed
		clients = append(clients, c)

		c.request(func([]any) {
			c.conn.close()
			s.counters.HorizonTokensAdmitted++
			if !areValid {
				w.reportViolation("%v admits the banned %s", c.conn.process, t.user)
			}
		}, wamp.Call, `{},"none"`)

		c.onEnd = func(message []any) {
			s.counters.HorizonTokensRefused++
			if areValid || c.closeReason != wamp.ErrRevoked {
				w.reportViolation("%v responds to the token of %s (valid: %t) with %v",
					c.conn.process, t.user, areValid, message)
			}
		}
	}
	return clients
}
