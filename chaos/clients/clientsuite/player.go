package clientsuite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

// A scenarioObject is something that a scenario can name: a command to an adapter and whatever it
// has created, a callback, a peer, or a peer's request.
type scenarioObject struct {
	name string

	process     *adapterProcess
	commandID   int    // of the command
	callbackRef any    // set instead of id for a callback
	proxy       *proxy // set for a client

	// autoReplyMu is also held while an event is recorded, so that each callback is answered once.
	autoReplyMu sync.Mutex
	// If it is set, the runner sends this command to each new callback of the object.
	autoReplyCommand map[string]any

	peer      *peerSession
	requestID float64 // set for a peer's request
}

// A player plays one scenario. Only the goroutine that calls play uses it.
type player struct {
	run        *suiteRun
	job        scenarioJob
	transcript *transcript
	cluster    *systems.Cluster

	vars             variables
	objects          map[string]*scenarioObject
	nextEntryIndexes map[selector]int // the index in the transcript after the last entry that a step has matched
	cleanup          []func(context.Context) error
	// abort fails the scenario from another goroutine.
	abort context.CancelCauseFunc
}

func newPlayer(r *suiteRun, j scenarioJob, realm string) *player {
	return &player{
		run: r, job: j, transcript: newTranscript(), cluster: r.sharedNode,
		vars: variables{"@realm": realm}, objects: map[string]*scenarioObject{}, nextEntryIndexes: map[selector]int{},
	}
}

func (p *player) play(ctx context.Context) error {
	ctx, p.abort = context.WithCancelCause(ctx)
	defer p.abort(nil)
	for _, i := range []int{p.job.mainAdapterIndex, p.job.otherAdapterIndex} {
		alive := p.run.processes[i].aliveCtx
		defer context.AfterFunc(alive, func() { p.abort(context.Cause(alive)) })()
	}
	err := p.prepare(ctx)
	if err == nil {
		err = p.playSteps(ctx, p.job.scenario.steps)
	}
	p.transcript.add(transcriptEntry{kind: "end"})
	ending, cancel := p.run.withTimeout(ctx)
	defer cancel()
	for _, clean := range slices.Backward(p.cleanup) {
		err = cmp.Or(err, clean(ending))
	}
	return err
}

// addCleanup registers a function that runs after the last step, before those registered earlier.
func (p *player) addCleanup(f func()) {
	p.cleanup = append(p.cleanup, func(context.Context) error {
		f()
		return nil
	})
}

func (p *player) prepare(ctx context.Context) error {
	dir, err := os.MkdirTemp(p.run.launcher.dir, "scenario")
	if err != nil {
		return err
	}
	p.vars["@dir"] = dir
	if p.job.scenario.ownNodeCount == 0 {
		return nil
	}
	ctx, cancel := p.run.withTimeout(ctx)
	defer cancel()
	p.cluster, err = p.run.launcher.startCluster(ctx, p.job.scenario.ownNodeCount)
	if err != nil {
		return err
	}
	p.addCleanup(p.cluster.Stop)
	p.addCleanup(p.cluster.Kill)
	return nil
}

func (p *player) playSteps(ctx context.Context, steps []step) error {
	for _, st := range steps {
		if st.words[0] == "repeat" {
			if err := p.playRepeat(ctx, st); err != nil {
				return err
			}
			continue
		}
		p.transcript.add(transcriptEntry{kind: st.sourceLine})
		stepCtx, cancel := p.run.withTimeout(ctx)
		err := p.playStep(stepCtx, st)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", st.sourceLine, err)
		}
	}
	return nil
}

// playRepeat plays the body with @i from 0. Variables that the body binds last for one round.
func (p *player) playRepeat(ctx context.Context, st step) error {
	outer := p.vars
	defer func() { p.vars = outer }()
	for i := range numberAt(st.words, 1) {
		p.vars = maps.Clone(outer)
		p.vars["@i"] = float64(i)
		if err := p.playSteps(ctx, st.repeatBody); err != nil {
			return fmt.Errorf("%w (@i is %d)", err, i)
		}
	}
	return nil
}

// numberAt returns words[i] if it is a number, and otherwise 0.
func numberAt(words []any, i int) int {
	number, _ := message(words).at(i).(float64)
	return int(number)
}

func (p *player) playStep(ctx context.Context, st step) error {
	switch st.words[0] {
	case "connect":
		return p.connect(ctx, st)
	case "peer":
		return p.joinPeer(ctx, st)
	case "token":
		p.vars[st.resultName] = newToken(fmt.Sprint(message(st.words).at(1)),
			time.Duration(numberAt(st.words, 2))*time.Second)
		return nil
	case "value":
		p.vars[st.resultName] = message(st.words).at(1)
		return nil
	case "unrelated":
		return p.checkUnrelated(st.words[1:])
	case "ordered":
		return p.checkOrdered(st.words[1:])
	case "wait":
		return task.Pause(ctx, time.Duration(numberAt(st.words, 1))*time.Millisecond)
	case "kill":
		return p.signalNode(numberAt(st.words, 1), syscall.SIGKILL)
	case "terminate":
		return p.signalNode(numberAt(st.words, 1), syscall.SIGTERM)
	case "restart":
		return p.restartNode(ctx, numberAt(st.words, 1))
	}
	name, number, _ := strings.Cut(fmt.Sprint(st.words[0]), "#")
	conn, _ := strconv.Atoi(number)
	subject := p.objects[name]
	if subject == nil {
		return fmt.Errorf("no earlier step has defined %s", name)
	}
	if len(st.words) == 1 {
		return p.checkOutcome(ctx, subject, st)
	}
	if q, ok := parseQuery(subject, conn, st.words[1:]); ok {
		return p.checkQuery(ctx, q, st)
	}
	if subject.peer != nil {
		return p.sendAsPeer(ctx, subject, st)
	}
	if subject.proxy != nil && st.words[1] == "subscription" {
		id, err := p.subscriptionID(ctx, subject, conn, message(st.words).at(2))
		p.vars[st.resultName] = id
		return err
	}
	if subject.proxy != nil {
		if err := p.injectFault(ctx, subject, conn, st); !errors.Is(err, errNotAFault) {
			return err
		}
	}
	return p.playCommand(ctx, subject, st)
}

// signalNode signals a node of the scenario's own cluster. It waits for the node's exit only after
// SIGKILL.
func (p *player) signalNode(number int, signal syscall.Signal) error {
	if number < 1 || number > p.job.scenario.ownNodeCount {
		return fmt.Errorf(`the scenario has no node %d of its own: add the line "nodes N"`, number)
	}
	if signal == syscall.SIGKILL {
		p.cluster.End(number-1, signal, p.run.Timeout)
	} else {
		go p.cluster.End(number-1, signal, p.run.Timeout)
	}
	return nil
}

// restartNode kills a node of the scenario's own cluster if it is still running, starts it again,
// and waits until it has its links.
func (p *player) restartNode(ctx context.Context, number int) error {
	if err := p.signalNode(number, syscall.SIGKILL); err != nil {
		return err
	}
	if err := p.cluster.Restart(number - 1); err != nil {
		return err
	}
	return systems.AwaitMesh(ctx, p.cluster)
}

// newObject returns an object, which later steps can use if the step names it.
func (p *player) newObject(st step) *scenarioObject {
	o := &scenarioObject{name: cmp.Or(st.resultName, "-")}
	if st.resultName != "" {
		p.objects[st.resultName] = o
	}
	return o
}

// fieldsAt returns a copy of the dictionary at words[i] with its variables expanded. The dictionary
// is optional.
func (p *player) fieldsAt(words []any, i int) (map[string]any, error) {
	if i >= len(words) {
		return map[string]any{}, nil
	}
	expanded, err := p.vars.expand(words[i])
	if err == nil && (dictOf(expanded) == nil || len(words) > i+1) {
		err = errors.New("the statement must have one dictionary of fields")
	}
	return dictOf(expanded), err
}

// nodeURLs returns the nodes' URLs, starting with the one that fields["node"] selects. The shared
// node is listed twice, so that a client can fail over.
func (p *player) nodeURLs(fields map[string]any) []string {
	urls := p.cluster.URLs
	if len(urls) == 1 {
		return []string{urls[0], urls[0]}
	}
	number, _ := fields["node"].(float64)
	return systems.Rotate(urls, max(int(number)-1, 0))
}

func (p *player) joinPeer(ctx context.Context, st step) error {
	fields, err := p.fieldsAt(st.words, 1)
	if err != nil {
		return err
	}
	token := ""
	if user, ok := fields["user"].(string); ok {
		token = newToken(user, time.Hour)
	}
	realm := fmt.Sprint(p.vars["@realm"])
	if fields["split"] == true {
		realm += otherSideSuffix
	}

	o := p.newObject(st)
	o.peer, err = joinPeer(ctx, p.nodeURLs(fields)[0], realm, token, func(m message) {
		p.transcript.add(transcriptEntry{source: o, kind: m.typeName(), values: m})
	})
	if err == nil {
		p.addCleanup(o.peer.close)
	}
	return err
}

func (p *player) sendAsPeer(ctx context.Context, subject *scenarioObject, st step) error {
	switch st.words[1] {
	case "cut":
		subject.peer.close()
		return nil
	case "cancel":
		return subject.peer.socket.send(newMessage("CANCEL", subject.requestID, map[string]any{"mode": "killnowait"}))
	}
	expanded, err := p.vars.expand(st.words[1:])
	if err != nil {
		return err
	}
	m := message(expanded.([]any))
	if m.typeName() == "" {
		return fmt.Errorf("%v is not a WAMP message type", m[0])
	}
	if !m.isRequest() {
		return subject.peer.socket.send(m)
	}
	o := p.newObject(st)
	o.peer = subject.peer
	o.requestID, err = o.peer.sendRequest(m, func(response message) {
		p.transcript.add(transcriptEntry{source: o, kind: kindReply, values: response})
	})
	if err != nil {
		return err
	}
	return p.checkOutcome(ctx, o, st)
}
