package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With the feature minority, a run is followed by a second world with one fault, during which the
// clients still reach every running node. Each node has a user that can move and one that cannot,
// and further users lose their connections at random times. All of them publish, subscribe, call
// each other and share a room (minority_user.go). check_minority.go has the rules.

const (
	ruleMinority = "clients leave a minority"

	// minorityRecoveryTime follows the fault. All events are due by its end.
	minorityRecoveryTime = 20 * time.Second
	// deadMajorityTime is how long the dials are counted after most nodes have died.
	deadMajorityTime = 35 * time.Second
	// contestedValueCount is the number of retained topics that two users write during the fault.
	contestedValueCount = 8
)

// minorityLogTopics have a history with per_topic, and one without.
var minorityLogTopics = []string{"log.own", "log.shared"}

// minorityFault is the kind of fault in such a world.
type minorityFault string

const (
	faultSplit        minorityFault = "split"
	faultOneWaySplit  minorityFault = "one-way split"
	faultPartialSplit minorityFault = "partial split" // one node still reaches all others
	faultFlapping     minorityFault = "flapping split"
	faultLostMinority minorityFault = "split, and then the minority dies"
	faultNewMajority  minorityFault = "split, and then the majority restarts"
	faultDeadMajority minorityFault = "the majority dies"
	faultFullRestart  minorityFault = "all nodes restart"
)

// minorityScene is such a world.
type minorityScene struct {
	*workload
	counters *strictnessCounters
	fault    minorityFault
	perTopic int // the limit of the history with per_topic
	// groups are the sides of the fault. The first is a smallest one, and the last a largest one.
	groups              [][]*site
	beganAt, repairedAt int64
	splitEndsAt         int64 // of the latest partition

	users           []*minorityUser
	calls           []*minorityCall
	contestedValues [][2]*publication // the earlier and the later value of a topic
}

func minorityHooks(outer *World) featureHooks {
	return featureHooks{runFinalChecks: func() {
		random := outer.randomFor("minority scene")
		fault := pickRandom(random, []minorityFault{
			faultSplit, faultSplit, faultSplit, faultOneWaySplit, faultPartialSplit, faultFlapping, faultFlapping,
			faultLostMinority, faultLostMinority, faultNewMajority, faultDeadMajority, faultFullRestart,
		})
		sizes := pickRandom(random, [][]int{{1, 2}, {1, 2}, {1, 2}, {2, 3}, {2, 3}, {1, 3}, {1, 1}, {2, 2}, {1, 2, 2}})
		if fault == faultFullRestart {
			sizes = []int{1 + random.IntN(3)}
		}

		s := newMinorityScene(outer, fault, sizes)
		s.play()
		for _, v := range s.world.result().Violations {
			outer.reportViolation("%s (%s, %v): at %s", ruleMinority, fault, sizes, v)
		}
	}}
}

func newMinorityScene(outer *World, fault minorityFault, sizes []int) *minorityScene {
	nodeCount := 0
	for _, size := range sizes {
		nodeCount += size
	}

	w := NewWorld(Options{Seed: outer.options.Seed, Nodes: nodeCount, Durable: true, Trace: outer.options.Trace})
	w.params.hidePeerAfter = 30 * time.Second
	w.params.linkDownAfter = 30 * time.Second
	w.params.leaveGrace = 3 * time.Second // so that a partition can outlast the sessions of the other side
	w.params.goneSetRetention = 10 * time.Minute
	w.params.maxGoneSetBytes = 16 << 20
	w.params.resumeGrace = defaultResumeGrace
	w.params.maxReplayBufferBytes = 0
	w.params.eventStorePageBytes = w.params.linkWindowBytes / 8
	w.params.usesQueryDirectory = false
	if fault == faultFlapping { // a second partition must not end the sessions that a side has learned of meanwhile
		w.params.leaveGrace = 30 * time.Second
	}
	w.healthHistory.init(w)
	w.faultInjector.world = w

	s := &minorityScene{workload: newWorkload(w), counters: &outer.counters.strictness, fault: fault}
	s.perTopic = pickRandom(outer.randomFor("minority history"), []int{5, 20, route.MaxTopicHistoryEvents})
	w.hooks = append(w.hooks, featureHooks{configure: s.configure})

	sites := slices.Clone(w.sites)
	w.random.Shuffle(len(sites), func(i, j int) { sites[i], sites[j] = sites[j], sites[i] })
	for _, size := range sizes {
		s.groups = append(s.groups, sites[:size:size])
		sites = sites[size:]
	}
	return s
}

// usesTokens reports whether the users have names. A cluster that has lost all its revocations
// would refuse their tokens.
func (s *minorityScene) usesTokens() bool {
	return s.fault != faultFullRestart && s.fault != faultNewMajority
}

func (s *minorityScene) configure(p *process, c *simnode.Config) {
	limits := route.TopicLimits{Events: s.perTopic, Bytes: 1 << 20}
	c.TopicHistories = route.TopicHistories{{Match: wamp.Exact, Pattern: minorityLogTopics[0], TopicLimits: limits}}
	c.Histories = []route.HistoryConfig{
		{Match: wamp.Exact, Topic: minorityLogTopics[1], Events: 10_000, Bytes: 8 << 20},
	}
	if s.usesTokens() {
		c.TokenLifetimes[s.clients.realm] = tokenLifetime
	}
}

func (s *minorityScene) play() {
	w := s.world
	for _, x := range w.sites {
		x.clockSkew = 0 // the clocks decide between the values of two sides
	}
	w.startAll()
	if !w.waitFor(nodesReadyTimeout, s.allNodesServe) {
		w.reportViolation("the nodes do not become ready")
		return
	}
	w.advanceRandomTime(5*time.Second, 6*time.Second)

	for _, x := range w.sites {
		s.addUser(x, userMoves)
		s.addUser(x, userStays)
	}
	s.addUser(s.groups[0][0], userRoams)
	s.addUser(pickRandom(w.random, w.sites), userRoams)
	w.advanceRandomTime(2*time.Second, 2*time.Second)

	for _, u := range s.users {
		u.startActions()
	}
	w.advanceRandomTime(time.Second, 6*time.Second)

	s.beganAt = w.now
	w.logf("fault: %s, with the smallest side %s", s.fault, joinSiteNames(s.groups[0]))
	s.injectFault()
	s.repairedAt = w.now
	for i := range time.Duration(4) { // later events soon replace those that a repeat has displaced
		w.scheduleAfter(i*time.Second, func() { s.readHistories(s.checkHistoryNotice) })
	}
	w.advanceRandomTime(minorityRecoveryTime, minorityRecoveryTime)

	s.clients.isStopped = true
	w.advanceRandomTime(4*time.Second, 4*time.Second)
	s.check()
}

func (s *minorityScene) allNodesServe() bool {
	return !slices.ContainsFunc(s.world.sites, func(x *site) bool { return !s.acceptsClients(x.index) })
}

// injectFault returns when the fault has been repaired, or has had all its effects.
func (s *minorityScene) injectFault() {
	w := s.world
	duration := w.randomDuration(
		2*time.Second,
		pickRandom(w.random, []time.Duration{12 * time.Second, 45 * time.Second}),
	)

	switch s.fault {
	case faultSplit, faultOneWaySplit, faultPartialSplit:
		s.disturbUsersDuring(duration)
		s.partition(duration)
		w.advanceRandomTime(duration, duration)

	case faultFlapping:
		for range 2 + w.random.IntN(2) {
			duration = w.randomDuration(time.Second, 8*time.Second)
			s.disturbUsersDuring(duration)
			s.partition(duration)
			w.advanceRandomTime(duration, duration+pickRandom(w.random, []time.Duration{time.Second, 5 * time.Second}))
		}

	case faultLostMinority:
		duration = w.randomDuration(time.Second, 12*time.Second)
		s.contestValuesDuring(duration)
		s.partition(duration)
		w.advanceRandomTime(duration, duration)
		s.crash(s.groups[0], pickRandom(w.random, []time.Duration{time.Second, time.Hour}))
		w.advanceRandomTime(silenceTimeout, pickRandom(w.random, []time.Duration{silenceTimeout, 30 * time.Second}))

	case faultNewMajority:
		s.partition(30 * time.Second)
		w.advanceRandomTime(0, 5*time.Second)
		s.crash(s.groups[len(s.groups)-1], time.Second)
		s.disturbUsersDuring(25 * time.Second)
		w.advanceRandomTime(30*time.Second, 30*time.Second)

	case faultDeadMajority:
		s.crash(slices.Concat(s.groups[1:]...), time.Hour)
		w.advanceRandomTime(deadMajorityTime, deadMajorityTime)

	case faultFullRestart:
		s.crash(w.sites, w.randomDuration(time.Millisecond, 3*time.Second))
		w.advanceRandomTime(silenceTimeout, silenceTimeout)
	}
}

// partition separates the groups for the duration d.
func (s *minorityScene) partition(d time.Duration) {
	w := s.world
	f := &w.faultInjector
	hub := s.groups[len(s.groups)-1][0]
	s.splitEndsAt = w.now + int64(d)
	isOutbound := w.withProbability(0.5)
	for range 2 {
		w.scheduleAfter(w.randomDuration(0, min(d, 5*time.Second)), pickRandom(w.random, s.users).subscribeLate)
	}

	for i, a := range s.groups {
		for _, b := range s.groups[:i] {
			switch {
			case s.fault == faultPartialSplit:
				f.partitionGroups(removeFromList(slices.Clone(a), hub), b, d)
			case s.fault != faultOneWaySplit:
				f.partitionGroups(a, b, d)
			case isOutbound:
				f.applyNetworkFaultFor(d, func(on bool) { f.setPathsBlocked(b, a, true, true, on) })
			default:
				f.applyNetworkFaultFor(d, func(on bool) { f.setPathsBlocked(a, b, true, true, on) })
			}
		}
	}
	w.healthHistory.recordFaultLevels()
}

// crash kills the processes or the machines of the sites.
func (s *minorityScene) crash(sites []*site, restartDelay time.Duration) {
	powersOff := s.world.withProbability(0.5)
	for _, x := range sites {
		x.crashAndRestart(powersOff, restartDelay)
	}
	s.world.healthHistory.recordFaultLevels()
}

// disturbUsersDuring breaks the connections of the roaming users during a partition of that
// duration, or while the links reconnect after it.
func (s *minorityScene) disturbUsersDuring(d time.Duration) {
	w := s.world
	s.contestValuesDuring(d)

	for _, u := range s.users {
		if u.kind != userRoams {
			continue
		}

		for range w.random.IntN(3) {
			earliest := pickRandom(w.random, []time.Duration{0, d})
			w.scheduleAfter(w.randomDuration(earliest, d+3*time.Second), func() {
				if x := u.client.currentConnection; x.isOpen() {
					x.disconnect()
				}
			})
		}
	}
}

// contestValuesDuring lets users of the smallest side retain values, each of which another user
// replaces once it is acknowledged.
func (s *minorityScene) contestValuesDuring(d time.Duration) {
	const replaceDelay = 200 * time.Millisecond
	w := s.world
	writers := slices.DeleteFunc(slices.Clone(s.users), func(u *minorityUser) bool { return s.groupOf(u.home) != 0 })

	for range contestedValueCount {
		topic := fmt.Sprint("value.", w.random.Uint32())
		var earlier *publication
		var replace func()
		replace = func() {
			switch {
			case s.clients.isStopped:
			case earlier.ackedAt == 0 || w.now < earlier.ackedAt+int64(replaceDelay):
				w.scheduleAfter(replaceDelay/2, replace)
			default:
				later := pickRandom(w.random, s.users).retain(topic)
				s.contestedValues = append(s.contestedValues, [2]*publication{earlier, later})
			}
		}

		w.scheduleAfter(w.randomDuration(0, pickRandom(w.random, []time.Duration{time.Second, d})), func() {
			earlier = pickRandom(w.random, writers).retain(topic)
			replace()
		})
	}
}

// groupOf returns the index of a node's side.
func (s *minorityScene) groupOf(node int) int {
	return slices.IndexFunc(s.groups, func(g []*site) bool { return slices.Contains(g, s.world.sites[node]) })
}
