package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp/codec"
)

// authorizationState holds what a worker knows about the permissions of its sessions. It evaluates
// their rules (auth_rules.go) and calls their authorizers (auth_authorizer.go).
type authorizationState struct {
	worker     *Worker
	sessions   *sessionTable
	callouts   *calloutState
	realms     *route.Realms
	limits     *Limits
	transcoder *codec.Transcoder
	stats      *Stats

	cache         authzCache
	credentials   credentialTable
	grants        grantRecords
	rechecks      grantRechecks
	quarantine    quarantine
	reloadRecheck reloadRecheck

	// the authorizer's decisions about the message that is dispatched again; otherwise nil
	currentDecisions []authorizerResult
	// a buffer for the options of a request, as part of a crossbarAuthorizerCacheKey
	keyOptions          []byte
	recheckLogLimiter   logLimiter
	exceptionLogLimiter logLimiter
}

func (st *authorizationState) init(w *Worker) {
	*st = authorizationState{
		worker:     w,
		sessions:   &w.sessions,
		callouts:   &w.callouts,
		realms:     w.config.Realms,
		limits:     &w.limits,
		transcoder: &w.transcoding.transcoder,
		stats:      &w.stats,
	}

	st.cache.init()
	st.credentials = credentialTable{worker: w, sessions: &w.sessions}
	st.grants = grantRecords{bySlot: map[uint32]*sessionGrants{}, worker: w}
	st.quarantine = quarantine{
		worker:       w,
		sessions:     &w.sessions,
		realms:       st.realms,
		grantsBySlot: map[uint32]quarantinedGrants{},
	}
	st.rechecks.init(w, &w.sessions, &st.grants, &st.quarantine)
}

// redispatchMessage dispatches a message again, after it has waited for an authorizer.
func (w *Worker) redispatchMessage(slot uint32, msg []byte, receivedAt int64) {
	in := &w.currentInput
	if in.parser.Parse(w.sessions.receivers[slot].serializer, msg, &in.message) != nil {
		return
	}

	in.encodedMessage = msg
	in.receivedAt = receivedAt
	in.isRedispatch = true
	w.dispatchMessage(slot, &in.message)
	in.encodedMessage = nil
	in.isRedispatch = false
}
