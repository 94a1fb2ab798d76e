package clientsuite

import (
	"context"
	"errors"
	"fmt"
	"maps"
)

// kindReply is the kind of the entries for an adapter's reply and for the responses to a peer's
// request.
const kindReply = "reply"

// defaultTimers apply unless a scenario sets them itself. They shorten the delays that no scenario
// depends on, and keep a slow handshake on a busy machine from causing another connection.
var defaultTimers = map[string]any{"max_backoff": 100, "head_start": 600_000}

// connect creates a client behind a new proxy.
func (p *player) connect(ctx context.Context, st step) error {
	fields, err := p.fieldsAt(st.words, 1)
	if err != nil {
		return err
	}
	o := p.newObject(st)
	o.process, err = p.processFor(ctx, fields)
	if err != nil {
		return err
	}
	o.proxy, err = startProxy(p.nodeURLs(fields), func(kind string, conn int, values ...any) {
		p.transcript.add(transcriptEntry{source: o, kind: kind, connNumber: conn, values: values})
	})
	if err != nil {
		return err
	}
	p.addCleanup(o.proxy.close)
	presetFaults(o.proxy, fields)

	urls := o.proxy.urls()
	if p.run.BlocksWebSocket {
		gateway, err := startPollingGateway(o.proxy)
		if err != nil {
			return err
		}
		p.addCleanup(gateway.close)
		urls = gateway.urls()
	}

	timers := maps.Clone(defaultTimers)
	maps.Copy(timers, dictOf(fields["timers"]))
	maps.DeleteFunc(timers, func(_ string, v any) bool { return v == nil })
	for _, key := range []string{"adapter", "process", "node", "down", "hide"} {
		delete(fields, key)
	}
	maps.Copy(fields,
		map[string]any{"op": "connect", "urls": urls, "realm": p.vars["@realm"], "timers": timers})
	o.sendCommand(p.transcript, fields)
	p.closeAtEnd(o)
	return p.checkOutcome(ctx, o, st)
}

// processFor returns the adapter process that the fields of a connect statement select.
func (p *player) processFor(ctx context.Context, fields map[string]any) (*adapterProcess, error) {
	index := p.job.mainAdapterIndex
	if fields["adapter"] == "other" {
		if !p.job.scenario.usesTwoAdapters {
			return nil, errors.New(`add the line "mixed" to use another adapter`)
		}
		index = p.job.otherAdapterIndex
	}
	if fields["process"] != "own" {
		return p.run.processes[index], nil
	}
	own, err := startProcess(ctx, p.run.Adapters[index], p.run.Stderr)
	if err == nil {
		p.addCleanup(own.kill)
	}
	return own, err
}

// closeAtEnd closes a client or an outbox after the last step. The scenario fails if the adapter
// does not reply.
func (p *player) closeAtEnd(o *scenarioObject) {
	p.cleanup = append(p.cleanup, func(ctx context.Context) error {
		entries, _ := p.transcript.snapshot()
		opened := false
		for _, e := range entries {
			opened = opened || (e.source == o && e.kind == kindReply && dictOf(e.values[0])["error"] == nil)
		}
		if !opened || o.process.aliveCtx.Err() != nil {
			return nil
		}
		closing := &scenarioObject{name: o.name + " close", process: o.process}
		closing.sendCommand(p.transcript, map[string]any{"op": "close", "on": o.commandID})
		if _, err := p.awaitNextEntry(ctx, selector{source: closing, kind: kindReply}); err != nil {
			return fmt.Errorf("closing %s: %w", o.name, err)
		}
		return nil
	})
}

// playCommand sends the statement "SUBJECT OP FIELDS" to the subject's adapter.
func (p *player) playCommand(ctx context.Context, subject *scenarioObject, st step) error {
	if subject.process == nil {
		return fmt.Errorf("%s does not belong to an adapter", subject.name)
	}
	words := st.words[1:]
	automatic := words[0] == "answers" && len(words) > 1
	if automatic {
		words = words[1:]
	}
	fields, err := p.fieldsAt(words, 1)
	if err != nil {
		return err
	}
	fields["op"] = words[0]
	if automatic {
		p.setAutoReply(subject, fields)
		return nil
	}
	if subject.callbackRef != nil {
		fields["ref"] = subject.callbackRef
	} else {
		fields["on"] = subject.commandID
	}
	o := p.newObject(st)
	o.process = subject.process
	o.sendCommand(p.transcript, fields)
	if words[0] == "outbox" {
		p.closeAtEnd(o)
	}
	return p.checkOutcome(ctx, o, st)
}

// sendCommand sends the command that creates o, and records the reply and the events.
func (o *scenarioObject) sendCommand(t *transcript, command map[string]any) {
	o.commandID = o.process.send(command, func(output map[string]any) {
		kind, isEvent := output["event"].(string)
		if !isEvent {
			kind = kindReply
		}
		delete(output, "event")
		e := transcriptEntry{source: o, kind: kind, values: []any{output}}

		o.autoReplyMu.Lock()
		defer o.autoReplyMu.Unlock()
		t.add(e)
		o.autoReplyTo(e)
	})
}

// setAutoReply answers the later callbacks of o with a command, and the waiting ones that no step
// has matched. An adapter can start a callback before the next step is played.
func (p *player) setAutoReply(o *scenarioObject, command map[string]any) {
	o.autoReplyMu.Lock()
	defer o.autoReplyMu.Unlock()

	wasAnswering := o.autoReplyCommand != nil
	o.autoReplyCommand = command
	if wasAnswering {
		return
	}

	entries, _ := p.transcript.snapshot()
	for i, e := range entries {
		if e.source == o && i >= p.nextEntryIndexes[selector{source: o, kind: e.kind}] {
			o.autoReplyTo(e)
		}
	}
}

// autoReplyTo sends the automatic reply, if there is one and e is a callback. The caller holds
// autoReplyMu.
func (o *scenarioObject) autoReplyTo(e transcriptEntry) {
	isCallback := e.kind == "invocation" || e.kind == "token" || e.kind == "load"
	if o.autoReplyCommand == nil || !isCallback {
		return
	}

	command := maps.Clone(o.autoReplyCommand)
	command["ref"] = dictOf(e.values[0])["ref"]
	// The adapter may be blocked until more of its output is read.
	go o.process.send(command, func(map[string]any) {})
}

// checkOutcome waits for the next reply to o, and compares it with the step's outcome.
func (p *player) checkOutcome(ctx context.Context, o *scenarioObject, st step) error {
	if st.outcomeKeyword == "&" {
		return nil
	}
	e, err := p.awaitNextEntry(ctx, selector{source: o, kind: kindReply})
	if err != nil {
		return err
	}
	failed, values := splitReply(e.values)
	bound, ok := p.vars.match(st.wantPatterns, values)
	if !ok || failed != (st.outcomeKeyword == "fails") {
		return fmt.Errorf("got%s", formatValues(e.values))
	}
	maps.Copy(p.vars, bound)
	return nil
}

// splitReply reports whether a reply is an error, and returns the values that the step's patterns
// apply to. For an error those are its URI, arguments and keyword arguments.
func splitReply(values []any) (failed bool, compared []any) {
	if m := message(values); m.typeName() == "ERROR" {
		return true, m[min(4, len(m)):]
	} else if m.typeName() != "" {
		return false, m
	}
	output := dictOf(values[0])
	failure := dictOf(output["error"])
	if failure == nil {
		return false, []any{output["ok"]}
	}
	for _, key := range []string{"uri", "args", "kwargs"} {
		if value := failure[key]; value != nil {
			compared = append(compared, value)
		} else {
			compared = append(compared, absentValue{})
		}
	}
	return true, compared
}
