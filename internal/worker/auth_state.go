package worker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp/codec"
)

// authorizationState holds what a worker knows about the permissions of its sessions. It evaluates
// their rules (auth_rules.go) and calls their authorizers (auth_authorizer.go).
type authorizationState struct {
	worker     *Worker
	sessions   *session.Table
	callouts   *calloutState
	realms     *route.Realms
	transcoder *codec.Transcoder
	stats      *session.Counters

	cache         authzCache
	grants        grantRecords
	rechecks      grantRechecks
	reloadRecheck reloadRecheck

	// the authorizer's decisions about the message that is dispatched again; otherwise nil
	currentDecisions []authorizerResult
	// a buffer for the options of a request, as part of a crossbarAuthorizerCacheKey
	keyOptions          []byte
	recheckLogLimiter   session.LogLimiter
	exceptionLogLimiter session.LogLimiter
}

func (st *authorizationState) init(w *Worker) {
	*st = authorizationState{
		worker:   w,
		sessions: &w.core.Sessions,
		callouts: &w.callouts,
		realms:   w.core.Config.Realms,

		transcoder: &w.core.Transcoding.Transcoder,
		stats:      &w.core.Stats,
	}

	st.cache.init()

	st.grants = grantRecords{bySlot: map[uint32]*sessionGrants{}, worker: w}

	st.rechecks.init(w, &w.core.Sessions, &st.grants, &w.core.Quarantine)
}

// redispatchMessage dispatches a message again, after it has waited for an authorizer.
func (w *Worker) redispatchMessage(slot uint32, msg []byte, receivedAt int64) {
	in := &w.core.CurrentInput
	if in.Parser.Parse(w.core.Sessions.Receivers[slot].Serializer, msg, &in.Message) != nil {
		return
	}

	in.EncodedMessage = msg
	in.ReceivedAt = receivedAt
	in.IsRedispatch = true
	w.dispatchMessage(slot, &in.Message)
	in.EncodedMessage = nil
	in.IsRedispatch = false
}
