package worker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/auth/revocation"
)

// isPage reports whether a session has connected through the embedding program's HTTP server.
func isPage(w *Worker, slot uint32) bool {
	return w.logins.channels.listenerOf(slot) == auth.ProgramListener && !w.core.Sessions.InProcess.Has(slot)
}

// beginLogin handles HELLO with the identity from the embedding program if the connection came from
// there, and otherwise with the realm's methods.
func (w *Worker) beginLogin(slot uint32, r *auth.Realm, a *auth.Attempt) auth.Outcome {
	if w.logins.channels.listenerOf(slot) != auth.ProgramListener {
		return r.Begin(a, w.core.Config.Rand)
	}

	login := a.ProgramLogin
	if login == nil { // an identity is valid for one HELLO
		return auth.Outcome{Refusal: auth.OutdatedIdentityRefusal}
	}

	// A revocation ends only open sessions, so a client could otherwise outlast a logout by
	// delaying its HELLO.
	key := revocation.Key{Realm: login.Realm, Kind: revocation.User, ID: login.AuthID}
	if latest, found := w.core.Config.Realms.Revocations().Get(key); found && latest.At != login.RevokedAt {
		return auth.Outcome{Refusal: auth.OutdatedIdentityRefusal}
	}

	return login.Admit(r, a, w.core.Now)
}
