package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// burstStep adds requests to a burst. It has its effect only in a scene that meets its needs.
type burstStep struct {
	add   func(*burstDevice)
	needs burstNeeds
}

type burstNeeds uint8

const (
	needsAuthorizer burstNeeds = 1 << iota
	needsSizeLimit
	needsNoSizeLimit
	needsPanels
	needsSlowCaller
)

// burstWaits are the requests behind which a session's later requests wait, or its output.
var burstWaits = []burstStep{
	{(*burstDevice).subscribe, 0},
	{(*burstDevice).register, 0},
	{(*burstDevice).askAuthorizer, needsAuthorizer},
	{(*burstDevice).retainRequired, 0},
}

// burstFollowers are the requests that reach a limit or cause a pause.
var burstFollowers = []burstStep{
	{(*burstDevice).publishBacklog, 0},
	{(*burstDevice).publishBacklog, 0},
	{(*burstDevice).publishBacklog, 0},
	{(*burstDevice).publishLargeReadings, needsNoSizeLimit},
	{(*burstDevice).publishManyAcknowledged, 0},
	{(*burstDevice).publishRefused, needsSizeLimit},
	{(*burstDevice).upload, needsSizeLimit},
	{(*burstDevice).upload, 0},
	{(*burstDevice).subscribeToMany, 0},
	{(*burstDevice).openDashboard, needsPanels},
	{(*burstDevice).listSubscriptions, 0},
	{(*burstDevice).readHistories, 0},
	{(*burstDevice).streamToSlowCaller, needsSlowCaller},
}

// burstScript is what a device sends.
type burstScript struct {
	steps []burstStep
	// repeatedWait, unless it is zero, follows about every other message of the steps.
	repeatedWait burstStep
}

func (s burstScript) needs() burstNeeds {
	all := s.repeatedWait.needs
	for _, step := range s.steps {
		all |= step.needs
	}
	return all
}

// drawBurstScripts returns a script for each device of a scene.
func drawBurstScripts(random *rand.Rand) (scripts []burstScript) {
	wait := func() burstStep { return pickRandom(random, burstWaits) }
	follower := func() burstStep { return pickRandom(random, burstFollowers) }

	switch kind := random.IntN(6); kind {
	case 0: // a fleet that publishes its backlog
		for range fleetSize {
			scripts = append(scripts, burstScript{steps: []burstStep{wait(), {add: (*burstDevice).publishBacklog}}})
		}
	case 1, 2: // a few devices with a mix of requests
		for range 1 + random.IntN(3) {
			var steps []burstStep
			for range 1 + random.IntN(3) {
				steps = append(steps, wait(), pickRandom(random, []burstStep{wait(), follower()}), follower())
			}
			scripts = append(scripts, burstScript{steps: steps})
		}
	default: // one kind of wait with one kind of follower
		steps := slices.Repeat([]burstStep{follower()}, 2)
		if random.IntN(2) == 0 {
			steps = slices.Insert(steps, 0, burstStep{add: (*burstDevice).subscribe})
		}
		scripts = append(scripts, burstScript{steps: steps, repeatedWait: wait()})
	}
	return scripts
}

// burstDevice is a client that sends one burst.
type burstDevice struct {
	*burstClient
	index int

	script            burstScript
	messages          [][]byte // those of the burst that are not sent yet
	hasExited         bool
	isAddingWait      bool
	subscriptionWaits int
	invocationID      uint64 // of the slow caller's call, or 0

	publishedReadings, arrivedReadings int
}

func (s *burstScene) connectDevice(script burstScript, loop int) {
	w := s.world
	d := &burstDevice{index: len(s.devices), script: script}
	s.devices = append(s.devices, d)

	d.burstClient = s.connect(fmt.Sprint("device ", d.index), s.realm.name, s.site, func() {
		if script.needs()&needsSlowCaller != 0 {
			d.connectSlowCaller(loop)
		} else if w.withProbability(0.7) { // the node reads ahead while a callee waits for its authorizer
			d.request(wamp.Register, `{},%q`, d.newTopic())
		}
	})
	d.conn.preferredLoop = &loop
	d.conn.compresses = w.withProbability(0.3)
	d.onLost = func(cause string) {
		if s.isHealthy(s.site, s.site) {
			s.fail("the %s is disconnected: %s", d.name, cause)
		}
	}
}

// connectSlowCaller lets a client that does not read call the device.
func (d *burstDevice) connectSlowCaller(loop int) {
	s := d.scene
	procedure := s.uri(fmt.Sprint("stream", d.index))
	d.onPush = func(m *codec.Message, _ []any) {
		if m.Type == wamp.Invocation {
			d.invocationID = m.Request
			for range burstOutboxBytes / 2 / readingBytes { // the caller is then almost congested
				d.conn.send(d.progressiveResult())
			}
		}
	}

	d.request(wamp.Register, `{},%q`, procedure).onResponse = func(*codec.Message, []any) {
		var caller *burstClient
		caller = s.connect("slow caller", s.realm.name, s.site, func() {
			caller.conn.setStalled(true)
			caller.request(wamp.Call, `{"receive_progress":true},%q`, procedure).isAwaited = false
		})
		caller.conn.preferredLoop = &loop
	}
}

// sendBurst sends the messages of all steps at 200 or 5 MB/s. Some devices then exit.
func (d *burstDevice) sendBurst() {
	w := d.scene.world
	for _, step := range d.script.steps {
		step.add(d)
	}
	exits := w.withProbability(0.2)
	timePerByte := pickRandom(w.random, []time.Duration{5, 5, 200})

	var sendNext func()
	sendNext = func() {
		if len(d.messages) == 0 {
			d.hasExited = exits
			if exits {
				d.conn.closeInOrder()
			}
			return
		}

		msg := d.messages[0]
		d.messages = d.messages[1:]
		d.conn.send(msg)
		w.scheduleAfter(time.Duration(len(msg))*timePerByte, sendNext)
	}
	sendNext()
}

func (d *burstDevice) add(t wamp.MessageType, fields string, args ...any) *burstRequest {
	r, msg := d.newRequest(t, fields, args...)
	d.addMessage(msg)
	return r
}

func (d *burstDevice) addMessage(msg []byte) {
	d.messages = append(d.messages, msg)

	if wait := d.script.repeatedWait.add; wait != nil && !d.isAddingWait && d.scene.world.withProbability(0.6) {
		d.isAddingWait = true
		wait(d)
		d.isAddingWait = false
	}
}

func (d *burstDevice) newTopic() string {
	return d.scene.uri(fmt.Sprint(d.index, ".", len(d.requests)))
}

func (d *burstDevice) subscribe() {
	if !d.tryCountSubscriptionWait() {
		return
	}

	topic := d.newTopic()
	isKept := d.scene.world.withProbability(0.2)
	if isKept {
		d.scene.workload.recordKeptSubscription(d.conn, topic)
	}
	d.add(wamp.Subscribe, `{"x_keep":%t},%q`, isKept, topic)
}

// tryCountSubscriptionWait keeps the round trips of a burst below the limit for which a request
// waits for subscriptions. A run without faults must not reach that limit.
func (d *burstDevice) tryCountSubscriptionWait() bool {
	d.subscriptionWaits++
	return d.subscriptionWaits <= 5
}

func (d *burstDevice) subscribeToMany() {
	if !d.tryCountSubscriptionWait() {
		return
	}

	for range 6 {
		_, msg := d.newRequest(wamp.Subscribe, `{},%q`, d.newTopic())
		d.messages = append(d.messages, msg)
	}
}

func (d *burstDevice) register() { d.add(wamp.Register, `{},%q`, d.newTopic()) }

func (d *burstDevice) askAuthorizer() {
	if d.scene.world.withProbability(0.5) {
		d.add(wamp.Publish, `{"acknowledge":true},"asked.%d"`, len(d.requests))
	} else {
		d.add(wamp.Subscribe, `{"x_barrier":0},"asked.%d"`, len(d.requests))
	}
}

func (d *burstDevice) retainRequired() {
	// The check of this limit counts the retained events of all realms.
	if d.scene.world.params.maxRetainedEvents == 0 {
		// Only a topic's first value waits for the cluster loop.
		d.add(wamp.Publish, `{"acknowledge":true,%q:true},"open.state.%d.%d",[1]`,
			wamp.OptionRetainRequired, d.index, len(d.requests))
	}
}

func (d *burstDevice) publishReading(bytes int) {
	s := d.scene
	if bytes <= s.readingBytesLeft {
		s.readingBytesLeft -= bytes
		d.add(wamp.Publish, `{},%q,[%d,%d,%q]`, s.uri("readings"), d.index, d.publishedReadings, padding(bytes))
		d.publishedReadings++
	}
}

func (d *burstDevice) publishBacklog() {
	count := maxBacklogReadings
	if len(d.scene.devices) < fleetSize {
		count = pickRandom(d.scene.world.random,
			[]int{3, maxBacklogReadings, 4 * maxBacklogReadings, 4 * maxBacklogReadings})
	}

	for range count {
		d.publishReading(readingBytes)
	}
}

// publishLargeReadings sends payloads that are converted outside the event loop. Only one device
// does, because each may add a message to an outbox that is half full.
func (d *burstDevice) publishLargeReadings() {
	if d.index > 0 || d.scene.realm.limits.MessageBytes != 0 {
		return
	}

	for range 3 {
		d.publishReading(burstOutboxBytes/8 + 1000)
	}
}

func (d *burstDevice) publishManyAcknowledged() {
	for range 50 {
		d.add(wamp.Publish, `{"acknowledge":true,"retain":%t},"open.state",[2]`,
			d.scene.world.params.maxRetainedEvents == 0)
	}
}

// refusedArgument returns a value for which the node refuses a message, or may do so.
func (d *burstDevice) refusedArgument() string {
	if d.scene.world.withProbability(0.3) {
		return strings.Repeat("[", codec.MaxDepth+1) + strings.Repeat("]", codec.MaxDepth+1)
	}
	return fmt.Sprintf("%q", padding(burstMessageLimit))
}

func (d *burstDevice) publishRefused() {
	d.add(wamp.Publish, `{"acknowledge":true},%q,[%s]`, d.newTopic(), d.refusedArgument())
}

// upload makes a progressive call, of which one chunk may be refused.
func (d *burstDevice) upload() {
	s := d.scene
	chunkCount := 2 + s.world.random.IntN(3)
	refusedIndex := s.world.random.IntN(2 * chunkCount)

	var r *burstRequest
	for i := range chunkCount {
		argument := "0"
		if i == refusedIndex {
			argument = d.refusedArgument()
		}

		fields := fmt.Sprintf(`{"progress":%t},%q,[%d,%s]`, i < chunkCount-1, s.uri("upload"), i, argument)
		if i == 0 {
			r = d.add(wamp.Call, "%s", fields)
		} else {
			d.addMessage(d.encode("[%d,%d,%s]", wamp.Call, r.id, fields))
		}
	}

	r.needsPeers = true
	r.onResponse = func(m *codec.Message, args []any) {
		countIf(&s.world.counters.strictness.BurstUploads, m.Type == wamp.Result)
		if m.Type == wamp.Result && args[0] != uint64(chunkCount) {
			s.fail("a progressive call has all its chunks: one with %d succeeds with %d", chunkCount, args[0])
		}
	}
}

// openDashboard requests a replay while a response waits. Without a barrier, the SUBSCRIBE makes no
// later request wait.
func (d *burstDevice) openDashboard() {
	d.register()

	options := `,"x_barrier":0`
	if d.scene.world.withProbability(0.5) && d.tryCountSubscriptionWait() {
		options = ""
	}
	d.add(wamp.Subscribe, `{"match":"prefix","get_retained":true%s},"open.panel."`, options)
}

func (d *burstDevice) listSubscriptions() {
	for range 3 {
		d.add(wamp.Call, `{},%q`, wamp.ProcedureSubscriptionList)
	}
}

func (d *burstDevice) readHistories() {
	for range 6 {
		d.add(wamp.Call, `{},%q,[1]`, wamp.ProcedureGetEvents)
	}
}

func (d *burstDevice) streamToSlowCaller() {
	if d.invocationID == 0 {
		return
	}

	for range 10 {
		d.addMessage(d.progressiveResult())
	}
	d.invocationID = 0
}

func (d *burstDevice) progressiveResult() []byte {
	return d.encode(`[70,%d,{"progress":true},[%q]]`, d.invocationID, padding(readingBytes))
}

func padding(bytes int) string { return strings.Repeat("x", bytes) }

func (d *burstDevice) onReadingArrived(number int) {
	s := d.scene
	if number < d.arrivedReadings || (number > d.arrivedReadings && s.isCollectorOwedAll()) {
		s.fail("the collector gets reading %d of the %s after %d others", number, d.name, d.arrivedReadings)
	}

	d.arrivedReadings = number + 1
	s.world.counters.strictness.BurstReadings++
}

func (d *burstDevice) isUnfinished() bool {
	return d.arrivedReadings < d.publishedReadings || len(d.messages) > 0 || (!d.hasExited && d.isBusy())
}

// checkFinished reports the readings and responses that are missing at the end of a scene.
func (d *burstDevice) checkFinished() {
	s := d.scene
	if !s.isCollectorOwedAll() { // a link to the collector may have paused the device
		return
	}
	if d.arrivedReadings < d.publishedReadings {
		s.fail("the collector has got %d of the %d readings of the %s", d.arrivedReadings, d.publishedReadings, d.name)
	}

	// A call to another node pauses its caller until the callee has its first chunk.
	needsPeers := slices.ContainsFunc(d.requests, func(r *burstRequest) bool { return r.needsPeers })
	missing := slices.IndexFunc(d.requests, func(r *burstRequest) bool { return r.isAwaited })
	if missing >= 0 && !d.hasExited && (!needsPeers || s.isClusterHealthy()) {
		s.fail("exactly one final response: the %s gets none for %s", d.name, d.requests[missing].text)
	}
}
