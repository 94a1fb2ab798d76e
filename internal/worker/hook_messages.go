package worker

import (
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
)

// SetHooks replaces the worker's hooks. The worker does not call the old ones again. Call it
// between two steps.
func (w *Worker) SetHooks(all []*hook.Installed) {
	w.broker.EndBatch()
	clear(w.authorization.cache.ruleVerdicts) // the cache has entries for the URI rules of the old hooks
	w.hooks.installHooks(all)
}

// HookReportOf returns the hook verdict that an FxHookReport refers to. It is valid until
// the next Step. It is not a field of Effect, because a larger Effect would slow down every
// message.
func (w *Worker) HookReportOf(e *session.Effect) *HookReport { return &w.hooks.reports[e.N] }

// now returns the time of the current step on the worker's clock, and as Unix milliseconds.
func (h *hookRunner) now() (clock, unixMillis int64) {
	return h.worker.core.Now, h.worker.core.Config.Epoch + h.worker.core.Now/int64(time.Millisecond)
}

// rulesMatchURI reports whether a hook's URI rules match uri. It caches the result.
func (h *hookRunner) rulesMatchURI(rules *auth.Rules, uri []byte) bool {
	key := verdictKey{rules, auth.Publish, wamp.Exact, wamp.UnsafeString(uri)}
	return h.worker.authorization.cache.ruleVerdicts.get(key).Allowed
}

// recordDenial adds a hook's denial to the diagnostic records. It neither counts nor logs the
// denial, because hooks have their own counters and log lines.
func (h *hookRunner) recordDenial(slot uint32, kind hook.Kind, uri []byte, by session.DenialKind, name string) {
	a := auth.Publish
	if kind == hook.Call {
		a = auth.Call
	}
	h.worker.core.Diagnostics.RecordDenial(h.worker.core.Now, slot, a, wamp.Exact, wamp.UnsafeString(uri), by, name)
}
