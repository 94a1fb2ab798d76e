package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	core "kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// With bursts, devices send series of requests without awaiting the responses (bursts_requests.go).
// Some of the requests have to wait, and those behind them exceed limits or cause pauses. Each
// scene has new clients, in a realm that the ledger does not record. These rules always apply:
//
//   - No request gets two final responses.
//   - A callee gets the chunks of a progressive call without a gap, and a call that succeeds has
//     had all its chunks.
//
// These apply while no fault affects the nodes that a request or an event needs:
//
//   - Every request gets a final response, and no device is disconnected.
//   - The collector reads faster than min_read_rate. It stays connected, and gets every reading in
//     order, also those of a device that has exited.

const (
	burstAuthorizerRealm = "bursts.authorizer"

	burstSetupTime = time.Second
	// maxBurstTime is how long the requests of a scene may take. A scene that is finished ends
	// sooner.
	maxBurstTime      = 15 * time.Second
	burstPollInterval = 250 * time.Millisecond

	burstOutboxBytes = 1 << 20
	// burstMessageLimit is the size limit of the roles that have one. It admits a reading.
	burstMessageLimit = 20_000
	readingBytes      = 16_000
	// A backlog fits into an inbox, but those of a fleet overflow the collector's outbox.
	maxBacklogReadings = 14
	fleetSize          = 12
	collectorReadRate  = 1_500_000
	// maxRemoteReadingBytes limits the readings of a scene whose collector is on another worker.
	// They congest it, but fit into its outbox before a pause can reach their publishers.
	maxRemoteReadingBytes = burstOutboxBytes * 7 / 8
)

var burstRealmNames = []string{"bursts.a", "bursts.b", "bursts.c", "bursts.d"}

// burstRealm is a realm with the limits that a run has drawn for it. Each run has one with and one
// without an authorizer, each with and without a size limit.
type burstRealm struct {
	name          string
	isStrict      bool
	hasAuthorizer bool
	limits        route.SessionLimits
}

// burstPlayer plays one scene after the other.
type burstPlayer struct {
	world      *World
	workload   *workload
	realms     []burstRealm
	scene      *burstScene // nil between scenes
	isStopped  bool
	fillsLinks bool // collectors may be on other nodes
}

func burstHooks(w *World) featureHooks {
	b := &burstPlayer{world: w}
	random := w.randomFor("limits of bursts")
	for i, name := range burstRealmNames {
		b.realms = append(b.realms, burstRealm{
			name:          name,
			isStrict:      random.IntN(3) == 0,
			hasAuthorizer: i%2 == 1,
			limits: route.SessionLimits{
				MessageBytes: i / 2 * burstMessageLimit,
				Rate:         pickRandom(random, []int{0, 0, 200}),
				Burst:        40,
				Calls:        pickRandom(random, []int{0, 4}),
			},
		})
	}
	maxPendingRequests := pickRandom(random, []int{0, 5})

	return featureHooks{
		adjustParams: func(d *runParams) {
			d.outboxBytes = burstOutboxBytes

			b.fillsLinks = w.plan.has(withLinkBacklogs) && !d.dropsSlowLinkEvents
			d.linkInFlightBytes = max(d.linkInFlightBytes, 256<<10)
			if b.fillsLinks {
				d.linkInFlightBytes = 64 << 10
			}

			// The readings of a scene must fit, even if a partition begins.
			d.linkWindowBytes = max(d.linkWindowBytes, 4*maxRemoteReadingBytes)
		},
		configure: func(_ *process, c *simnode.Config) {
			c.ExtraRealms = append(c.ExtraRealms, burstAuthorizerRealmConfig())
			for _, r := range b.realms {
				c.ExtraRealms = append(c.ExtraRealms, r.config())
			}

			configureWorker := c.Worker
			c.Worker = func(config *core.Config) {
				configureWorker(config)
				config.Limits.Waiting = maxPendingRequests
			}
		},
		start: func(t *workload) {
			b.workload = t
			w.scheduleAfter(w.randomDuration(2*time.Second, 10*time.Second), b.playNext)
		},
		stopActions: func() {
			b.isStopped = true
			if b.scene != nil {
				b.scene.end()
			}
		},
	}
}

func (r burstRealm) meets(needs burstNeeds) bool {
	unmet := needsSizeLimit
	if r.limits.MessageBytes != 0 {
		unmet = needsNoSizeLimit
	}
	if !r.hasAuthorizer {
		unmet |= needsAuthorizer
	}
	return needs&unmet == 0
}

func (r burstRealm) config() route.RealmConfig {
	role := &route.RoleConfig{Limits: r.limits}
	if r.hasAuthorizer {
		all := auth.ActionsOf(auth.Publish, auth.Subscribe, auth.Call, auth.Register)
		role.Rules = mustCompileRules(
			auth.Rule{URI: "open.", Match: wamp.Prefix, Allow: all},
			auth.Rule{URI: wamp.ProcedureSubscriptionList, Allow: auth.ActionsOf(auth.Call)},
			auth.Rule{URI: wamp.ProcedureGetEvents, Allow: auth.ActionsOf(auth.Call)},
		)
		role.Authorizer = &route.Authorizer{Procedure: authorizerProcedure, Realm: burstAuthorizerRealm}
	}
	return route.RealmConfig{
		Name:   r.name,
		Strict: r.isStrict,
		Roles:  map[string]*route.RoleConfig{auth.RoleAnonymous: role},
	}
}

func burstAuthorizerRealmConfig() route.RealmConfig {
	rules := mustCompileRules(auth.Rule{URI: authorizerProcedure, Allow: auth.ActionsOf(auth.Register)})
	return route.RealmConfig{
		Name:  burstAuthorizerRealm,
		Roles: map[string]*route.RoleConfig{auth.RoleAnonymous: {Rules: rules}},
	}
}

func mustCompileRules(list ...auth.Rule) *auth.Rules {
	rules, err := auth.NewRules(list)
	if err != nil {
		panic(err)
	}
	return rules
}

func (b *burstPlayer) playNext() {
	if b.isStopped {
		return
	}

	w := b.world
	scripts := drawBurstScripts(w.random)
	realms := slices.DeleteFunc(slices.Clone(b.realms), func(r burstRealm) bool { return !r.meets(scripts[0].needs()) })
	if len(realms) == 0 { // the steps have opposite needs
		realms = b.realms
	}

	b.scene = &burstScene{
		world:     w,
		workload:  b.workload,
		realm:     pickRandom(w.random, realms),
		site:      pickRandom(w.random, w.sites),
		startedAt: w.now,
		onEnd: func() {
			b.scene = nil
			w.scheduleAfter(w.plan.interval(withBursts, 2*time.Second), b.playNext)
		},
	}
	b.scene.connectClients(scripts, b.fillsLinks)
	w.scheduleAfter(burstSetupTime, b.scene.sendBursts)
}

// burstScene is one group of devices on one worker, with the clients that they send to.
type burstScene struct {
	world     *World
	workload  *workload
	realm     burstRealm
	site      *site // of the devices and the authorizer
	startedAt int64
	hasEnded  bool
	onEnd     func()

	clients   []*burstClient // all of them
	devices   []*burstDevice
	collector *burstClient
	storage   *burstClient // the callee of the uploads
	hasPanels bool         // the realm has retained events for a dashboard
	// readingBytesLeft is how much the devices may still publish to the collector.
	readingBytesLeft int
}

func (s *burstScene) uri(name string) string {
	return fmt.Sprintf("open.scene%d.%s", s.startedAt, name)
}

func (s *burstScene) connectClients(scripts []burstScript, mayFillLinks bool) {
	w := s.world
	loop := w.random.IntN(w.params.workerCountBySite[s.site.index])

	collectorSite := s.site
	collectorLoop := loop
	s.readingBytesLeft = fleetSize * maxBacklogReadings * readingBytes
	if len(scripts) < fleetSize && (mayFillLinks || w.withProbability(0.6)) {
		if mayFillLinks {
			collectorSite = pickRandom(w.random, w.sites)
		}
		collectorLoop = w.random.IntN(w.params.workerCountBySite[collectorSite.index])
		s.readingBytesLeft = maxRemoteReadingBytes
	}
	s.connectCollector(collectorSite, collectorLoop)
	s.hasPanels = w.params.maxRetainedEvents == 0 && scripts[0].needs()&needsPanels != 0
	s.connectStorage()
	if s.realm.hasAuthorizer {
		s.connectAuthorizer()
	}

	for _, script := range scripts {
		s.connectDevice(script, loop)
	}
	w.logf("a scene with %d devices begins on node %d in %+v, the collector on node %d",
		len(scripts), s.site.index, s.realm, collectorSite.index)
}

func (s *burstScene) sendBursts() {
	w := s.world
	if s.hasEnded || slices.ContainsFunc(s.clients, (*burstClient).isBusy) ||
		!s.isHealthy(s.site, s.collector.conn.site) {
		s.end()
		return
	}

	if w.withProbability(0.2) {
		s.overloadLoop()
	}
	for _, d := range s.devices {
		d.sendBurst()
	}
	w.scheduleAfter(burstPollInterval, s.poll)
}

// overloadLoop lets the devices' loop limit its publishers for a moment, as a real one does when it
// cannot write fast enough.
func (s *burstScene) overloadLoop() {
	l := s.devices[0].conn.nodeEnd.loop
	limit := func(allowanceBytes int64) {
		if !l.process.hasExited {
			l.handler.(transport.Overload).LimitPublishers(allowanceBytes)
			l.scheduleIteration(s.world.now)
		}
	}

	limit(2 * readingBytes)
	s.world.scheduleAfter(s.world.randomDuration(0, 50*time.Millisecond), func() { limit(0) })
}

// poll ends the scene once nothing is outstanding, or its time is up.
func (s *burstScene) poll() {
	w := s.world
	isLate := w.now-s.startedAt > int64(maxBurstTime)
	switch {
	case s.hasEnded:
		return
	case !isLate && slices.ContainsFunc(s.devices, (*burstDevice).isUnfinished):
		w.scheduleAfter(burstPollInterval, s.poll)
		return
	}

	for _, d := range s.devices {
		d.checkFinished()
	}
	countIf(&w.counters.strictness.BurstScenesJudged, s.isCollectorOwedAll())
	s.end()
}

func (s *burstScene) isHealthy(a, b *site) bool {
	since := s.startedAt - s.workload.ledger.tolerances.faultRecovery
	return s.world.faultJournal.faultLevel(a.index, b.index, since, s.world.now) == faultLevelHealthy
}

func (s *burstScene) isClusterHealthy() bool {
	return !slices.ContainsFunc(s.world.sites, func(other *site) bool { return !s.isHealthy(s.site, other) })
}

func (s *burstScene) isCollectorOwedAll() bool {
	// A fault between the collector's node and a third one can quarantine the sessions with rules,
	// which then get no events from any other node.
	c := s.collector.conn
	mayBeWithheld := s.realm.hasAuthorizer && c.site != s.site && c.process != nil &&
		c.process.mayHaveBeenQuarantined(s.startedAt, s.world.now)

	return s.isHealthy(s.site, s.site) && s.isHealthy(s.site, c.site) && !mayBeWithheld
}

func (s *burstScene) fail(format string, args ...any) {
	if !s.hasEnded {
		s.world.reportViolation("bursts: "+format, args...)
		s.end()
	}
}

func (s *burstScene) end() {
	if s.hasEnded {
		return
	}

	s.hasEnded = true
	for _, c := range s.clients {
		c.conn.close()
	}
	s.onEnd()
}
