package worker

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// The transport compresses messages, but the worker selects each session's compression mode,
// because only the worker knows the session's role. The worker enables compression after WELCOME,
// so that no login message is compressed: the compressed size would reveal something about the
// credentials.

// compressionOf returns the compression mode of the sessions that have the quota q.
func (w *Worker) compressionOf(q *session.RoleQuota) route.Compression {
	return cmp.Or(q.Compress, w.core.Config.Compress, route.CompressOff)
}

// setCompression applies the compression mode of a session's role. previous is the mode of its
// previous role.
func (w *Worker) setCompression(slot uint32, previous route.Compression) {
	s := &w.core.Sessions.BySlot[slot]
	mode := w.compressionOf(s.Role)
	if mode == route.CompressOff && previous == route.CompressOff {
		return
	}

	isAuthCallee := func(id uint64) bool { return w.receivesAuthCallouts(slot, id) }
	if mode != route.CompressOff && slices.ContainsFunc(w.dealer.RegistrationsOf(slot), isAuthCallee) {
		mode = route.CompressOff
	}

	w.core.EmitEffect(session.Effect{
		Kind: session.FxSetCompression,
		Conn: w.core.Sessions.Receivers[slot].Conn,
		N:    int64(mode),
	})
}

// receivesAuthCallouts reports whether a registration is an authenticator or authorizer. Calls to
// such a procedure contain the tickets and token claims of other clients.
func (w *Worker) receivesAuthCallouts(slot uint32, id uint64) bool {
	k, _ := w.dealer.ProcedureOfRegistration(slot, id)
	return w.core.Config.Realms.Policy().Guards(w.core.Sessions.BySlot[slot].Realm.Name, k.Match, k.Procedure)
}

// disableCompressionIfAuthCallee turns compression off for a callee whose new registration is an
// authenticator or authorizer, because the compressed size of its invocations could reveal other
// clients' credentials.
func (w *Worker) disableCompressionIfAuthCallee(slot uint32, id uint64) {
	if w.compressionOf(w.core.Sessions.BySlot[slot].Role) != route.CompressOff &&
		w.receivesAuthCallouts(slot, id) {
		w.core.EmitEffect(session.Effect{
			Kind: session.FxSetCompression,
			Conn: w.core.Sessions.Receivers[slot].Conn,
			N:    int64(route.CompressOff),
		})
	}
}

// sendUncompressed calls the function send while the session's compression is paused. The messages
// that the function sends therefore cannot affect the compressed size of later messages.
func (w *Worker) sendUncompressed(slot uint32, send func()) {
	if w.compressionOf(w.core.Sessions.BySlot[slot].Role) != route.CompressOff {
		conn := w.core.Sessions.Receivers[slot].Conn
		w.core.EmitEffect(session.Effect{Kind: session.FxPauseCompression, Conn: conn, N: 1})
		defer w.core.EmitEffect(session.Effect{Kind: session.FxPauseCompression, Conn: conn})
	}
	send()
}
