package worker

import (
	"cmp"

	"kleeblatt/internal/route"
)

// The transport compresses messages, but the worker selects each session's compression mode,
// because only the worker knows the session's role. The worker enables compression after WELCOME,
// so that no login message is compressed: the compressed size would reveal something about the
// credentials.

// compressionOf returns the compression mode of the sessions that have the quota q.
func (w *Worker) compressionOf(q *roleQuota) route.Compression {
	return cmp.Or(q.Compress, w.config.Compress, route.CompressOff)
}

// setCompression applies the compression mode of a session's role. previous is the mode of its
// previous role.
func (w *Worker) setCompression(slot uint32, previous route.Compression) {
	s := &w.sessions.sessions[slot]
	mode := w.compressionOf(s.role)
	if mode == route.CompressOff && previous == route.CompressOff {
		return
	}

	first := s.firstRegistrationIndex
	for at := first; at != 0 && mode != route.CompressOff; at = w.registrations.byIndex[at].nextIndexInSession {
		if w.receivesAuthCallouts(&w.registrations.byIndex[at]) {
			mode = route.CompressOff
		}
	}

	w.emitEffect(Effect{Kind: FxSetCompression, Conn: w.sessions.receivers[slot].conn, N: int64(mode)})
}

// receivesAuthCallouts reports whether a registration is an authenticator or authorizer. Calls to
// such a procedure contain the tickets and token claims of other clients.
func (w *Worker) receivesAuthCallouts(x *registration) bool {
	return w.config.Realms.Policy().Guards(w.sessions.sessions[x.slot].realm.Name, x.match, x.uri)
}

// disableCompressionIfAuthCallee turns compression off for a callee whose new registration is an
// authenticator or authorizer, because the compressed size of its invocations could reveal other
// clients' credentials.
func (w *Worker) disableCompressionIfAuthCallee(slot uint32, id uint64) {
	if w.compressionOf(w.sessions.sessions[slot].role) != route.CompressOff &&
		w.receivesAuthCallouts(w.registrations.get(slot, id)) {
		w.emitEffect(Effect{Kind: FxSetCompression, Conn: w.sessions.receivers[slot].conn, N: int64(route.CompressOff)})
	}
}

// sendUncompressed calls the function send while the session's compression is paused. The messages
// that the function sends therefore cannot affect the compressed size of later messages.
func (w *Worker) sendUncompressed(slot uint32, send func()) {
	if w.compressionOf(w.sessions.sessions[slot].role) != route.CompressOff {
		conn := w.sessions.receivers[slot].conn
		w.emitEffect(Effect{Kind: FxPauseCompression, Conn: conn, N: 1})
		defer w.emitEffect(Effect{Kind: FxPauseCompression, Conn: conn})
	}
	send()
}
