package worker

import (
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// SetHooks replaces the worker's hooks. The worker does not call the old ones again. Call it
// between two steps.
func (w *Worker) SetHooks(all []*InstalledHook) {
	w.fanout.batch.end()
	clear(w.authorization.cache.ruleVerdicts) // the cache has entries for the URI rules of the old hooks
	w.hooks.installHooks(all)
}

// HookReportOf returns the hook verdict that an FxHookReport refers to. It is valid until the next
// Step. It is not a field of Effect, because a larger Effect would slow down every message.
func (w *Worker) HookReportOf(e *Effect) *HookReport { return &w.hooks.reports[e.N] }

// runPublishHooks runs the hooks on a PUBLISH and reports whether to route it. If it returns false,
// it has already sent any ERROR or PUBLISHED that the publisher expects.
func (w *Worker) runPublishHooks(slot uint32, m *codec.Message, acknowledge bool) bool {
	outcome, uri, text := w.hooks.runHooks(slot, hook.Publish, m.URI, m.Dict, &m.Payload)
	switch {
	case outcome == hookRefused && acknowledge:
		w.failRequest(slot, m.Type, m.Request, uri, text)
	case outcome == hookDropped && acknowledge:
		at := len(w.arena)
		w.arena = codec.AppendPublished(w.arena, w.sessions.receivers[slot].serializer, m.Request, w.randomID())
		w.send(slot, at, true)
	}
	return outcome == hookPassed
}

// runCallHooks runs the hooks on a CALL and reports whether to route it. If it returns false, it
// has already sent the error to the caller.
func (w *Worker) runCallHooks(slot uint32, m *codec.Message) bool {
	if string(m.URI) == wamp.ProcedureRenew { // hooks never see credentials
		return true
	}

	outcome, uri, text := w.hooks.runHooks(slot, hook.Call, m.URI, m.Dict, &m.Payload)
	switch outcome {
	case hookRefused:
		w.failRequest(slot, m.Type, m.Request, uri, text)
	case hookDropped:
		w.denyRequest(slot, m, wamp.ErrNoSuchProcedure, "")
	}
	return outcome == hookPassed
}

// runProgressiveCallHooks runs the hooks on a later CALL of a progressive call and reports whether
// to route it. If it returns false, it has already ended the call for both the caller and the
// callee.
func (w *Worker) runProgressiveCallHooks(c *dealer.Call, m *codec.Message) bool {
	outcome, uri, text := w.hooks.runHooks(uint32(c.Caller), hook.Call, m.URI, m.Dict, &m.Payload)
	switch outcome {
	case hookRefused:
		w.abortCall(c, true, uri, text)
	case hookDropped:
		w.abortCall(c, true, wamp.ErrNoSuchProcedure, "")
	}
	return outcome == hookPassed
}

// now returns the time of the current step on the worker's clock, and as Unix milliseconds.
func (h *hookRunner) now() (clock, unixMillis int64) {
	return h.worker.now, h.worker.config.Epoch + h.worker.now/int64(time.Millisecond)
}

// rulesMatchURI reports whether a hook's URI rules match uri. It caches the result.
func (h *hookRunner) rulesMatchURI(rules *auth.Rules, uri []byte) bool {
	key := verdictKey{rules, auth.Publish, wamp.Exact, wamp.UnsafeString(uri)}
	return h.worker.authorization.cache.ruleVerdicts.get(key).Allowed
}

// recordDenial adds a hook's denial to the diagnostic records. It neither counts nor logs the
// denial, because hooks have their own counters and log lines.
func (h *hookRunner) recordDenial(slot uint32, kind hook.Kind, uri []byte, by denialKind, name string) {
	a := auth.Publish
	if kind == hook.Call {
		a = auth.Call
	}
	h.worker.diagnostics.recordDenial(h.worker.now, slot, a, wamp.Exact, wamp.UnsafeString(uri), by, name)
}
