package clientsuite

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"kleeblatt/chaos/clients/clientcheck"
	"kleeblatt/internal/testing/task"
)

const (
	// A run has at least minSteps steps. It counts steps instead of time, so a busy machine plays
	// the same amount.
	minSteps     = 400
	stepInterval = 25 * time.Millisecond
	// stepsPerCheck is how often a run that waits for its clients evaluates the condition.
	stepsPerCheck = 8
	// kindCommand is the kind of the transcript entries for commands.
	kindCommand = "command"
)

// A randomRun plays one seed in a realm of its own. Other goroutines only append to its transcript.
// Its own goroutine reads the entries in order, passes them to the checker, and reacts to them.
type randomRun struct {
	batch      *randomBatch
	seed       uint64
	random     *rand.Rand
	transcript *transcript
	checker    *clientcheck.Checker
	app        *application

	entriesRead   int
	objects       map[*scenarioObject]*randomObject
	lines         []*line
	removals      removalTimes
	step          int
	scheduled     map[int][]func() // by step
	isRestarting  bool
	sceneHasEnded bool
	faultCount    int
}

// A randomObject is a command of a random run, and whatever it has created.
type randomObject struct {
	scenarioObject
	line       *line
	hasReplied bool
	succeeded  bool
	onSuccess  func(result Fields) // may be nil
	onCallback func(event Fields)  // gets the events invocation, token and load
}

func newRandomRun(b *randomBatch, seed uint64) *randomRun {
	r := &randomRun{
		batch: b, seed: seed, random: rand.New(rand.NewPCG(seed, 1)), transcript: newTranscript(),
		checker: clientcheck.New(b.stage.notices), objects: map[*scenarioObject]*randomObject{},
		removals: removalTimes{}, scheduled: map[int][]func(){},
	}
	r.app = newApplication(r)
	return r
}

// play plays the run. It calls onConnected once, when the nodes may start to fail.
func (r *randomRun) play(ctx context.Context, onConnected func()) RandomResult {
	result := RandomResult{
		Seed:        r.seed,
		Description: fmt.Sprintf("%v; %v", r.batch.stage, r.app),
	}
	problems := r.start(ctx)
	onConnected()
	if len(problems) == 0 {
		r.playFaults(ctx)
		problems = r.settle(ctx)
	}
	result.Faults = r.faultCount
	result.Deliveries, result.RequiredDeliveries = r.checker.Deliveries()
	if len(problems) == 0 {
		r.app.closeViews()
		problems = r.await(ctx, r.onAllLines((*line).remainingSubscriptions))
	}
	r.app.closeClients()
	if len(problems) == 0 {
		problems = r.await(ctx, r.onAllLines((*line).remainingConnections))
	}
	for _, l := range r.lines {
		l.proxy.close()
	}
	result.Problems = append(r.checker.Violations(), problems...)
	return result
}

func (r *randomRun) start(ctx context.Context) []string {
	if err := r.app.start(); err != nil {
		return []string{err.Error()}
	}

	problems := append(r.await(ctx, r.checker.Unanswered), r.checker.Violations()...)
	if len(problems) == 0 && r.app.feed != nil {
		return r.app.feed.subscribe(ctx)
	}
	return problems
}

func (r *randomRun) playFaults(ctx context.Context) {
	for played := 0; (played < minSteps || !r.sceneHasEnded) && ctx.Err() == nil; r.advance(ctx) {
		isThinnedOut := played >= minSteps && !r.oneIn(4) // a slow scene must not multiply the cost of a run
		if isThinnedOut || r.batch.lag.isBehind(r.batch.Timeout) {
			continue
		}
		played++
		r.app.act()
		for _, l := range r.lines {
			l.maybeStartFault()
		}
	}
	for _, l := range r.lines {
		l.endFaults()
	}
	r.transcript.add(transcriptEntry{kind: "the faults end"})
}

// settle waits until the clients are up to date, and returns what they still lack after the
// timeout.
func (r *randomRun) settle(ctx context.Context) []string {
	if problems := r.await(ctx, r.onAllLines((*line).unfinishedMove)); len(problems) > 0 {
		return problems
	}
	r.checker.FaultsEnded()
	r.app.awaitEmptyOutboxes()
	// An ordinary subscription that is still being restored misses a round, so the rounds are
	// repeated.
	const stepsPerRound = 120
	r.app.publishRound()
	lastRound := r.step
	return r.await(ctx, func() []string {
		problems := append(r.checker.Outstanding(), r.app.pendingOutboxes()...)
		if len(problems) > 0 && r.step >= lastRound+stepsPerRound {
			r.app.publishRound()
			lastRound = r.step
		}
		return problems
	})
}

// onAllLines returns a condition for await, which also requires that every command has its reply.
func (r *randomRun) onAllLines(check func(*line) []string) func() []string {
	return func() []string {
		problems := r.checker.Unanswered()
		for _, l := range r.lines {
			problems = append(problems, check(l)...)
		}
		return problems
	}
}

// await continues until a condition reports no problems. After the timeout, it returns them.
func (r *randomRun) await(ctx context.Context, condition func() []string) []string {
	for deadline := time.Now().Add(r.batch.Timeout); ; {
		r.readEntries()
		problems := condition()
		if len(problems) == 0 || time.Now().After(deadline) || ctx.Err() != nil {
			return problems
		}
		for range stepsPerCheck {
			r.advance(ctx)
		}
	}
}

// advance waits for the next step, and handles what has happened or has become due.
func (r *randomRun) advance(ctx context.Context) {
	// All runs step at the same instants, so that the processes wake up less often.
	task.Pause(ctx, stepInterval-time.Duration(time.Now().UnixNano())%stepInterval)
	r.step++
	r.readEntries()
	for _, f := range r.scheduled[r.step] {
		f()
	}
	delete(r.scheduled, r.step)
}

// within calls f after 1 to n steps.
func (r *randomRun) within(n int, f func()) {
	step := r.step + 1 + r.random.IntN(n)
	r.scheduled[step] = append(r.scheduled[step], f)
}

func (r *randomRun) oneIn(n int) bool { return r.random.IntN(n) == 0 }

// readEntries handles the new entries of the transcript, including those that it causes itself.
func (r *randomRun) readEntries() {
	for {
		entries, _ := r.transcript.snapshot()
		if r.entriesRead == len(entries) {
			return
		}
		e := entries[r.entriesRead]
		r.entriesRead++
		switch o := r.objects[e.source]; {
		case o == nil:
			r.onSceneStep(e.kind)
		case o == o.line.wire:
			o.line.observe(e)
		default:
			r.onAdapterEntry(o, e.kind, dictOf(e.values[0]))
		}
	}
}

func (r *randomRun) onSceneStep(step string) {
	switch step {
	case restartBegins:
		r.checker.RestartBegan()
		r.isRestarting = true
	case outageBegins:
		r.checker.OutageBegan()
		if r.app.feed != nil {
			r.app.feed.onOutage()
		}
	case outageEnds:
		r.checker.OutageEnded()
	case sceneEnds:
		r.sceneHasEnded = true
	}
}

func (r *randomRun) onAdapterEntry(o *randomObject, kind string, fields Fields) {
	switch kind {
	case kindCommand:
		r.checker.Command(o.name, fields)
		if fields["op"] == "connect" {
			o.line.clientName = o.name
		}
	case kindReply:
		r.checker.Reply(o.name, fields)
		o.hasReplied = true
		o.succeeded = fields["error"] == nil
		if o.succeeded && o.onSuccess != nil {
			o.onSuccess(dictOf(fields["ok"]))
		}
	default:
		r.checker.Event(o.name, kind, fields)
		if kind == "connected" {
			o.line.isRecovering = false
		}
		if slices.Contains([]string{"invocation", "token", "load"}, kind) {
			o.onCallback(fields)
		}
	}
}

func (r *randomRun) newObject(l *line, name string) *randomObject {
	o := &randomObject{line: l}
	o.name = name
	r.objects[&o.scenarioObject] = o
	return o
}

// send sends a command to an object. If that is a line's wire, the command has no field "on".
// Numbers must be float64.
func (r *randomRun) send(to *randomObject, op string, fields Fields) *randomObject {
	l := to.line
	o := r.newObject(l, fmt.Sprintf("%s/%s%d", l.wire.name, op, len(r.objects)))
	o.process = l.process
	command := Fields{"op": op}
	maps.Copy(command, fields)
	recorded := maps.Clone(command)
	if to != l.wire {
		command["on"] = to.commandID
		recorded["on"] = to.name
	}
	r.transcript.add(transcriptEntry{source: &o.scenarioObject, kind: kindCommand, values: []any{recorded}})
	o.sendCommand(r.transcript, command)
	return o
}

// answer sends a command to the callback that an event of o has announced.
func (r *randomRun) answer(o *randomObject, event Fields, op string, value any) *randomObject {
	return r.send(o.line.wire, op, Fields{"ref": event["ref"], "value": value})
}
