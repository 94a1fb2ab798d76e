package worker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// callAuthenticator calls the authenticator for a client that is not in the configuration. The call
// may take at most half of the timeout for HELLO, so that time remains for configured users even if
// the authenticator does not respond.
func (w *Worker) callAuthenticator(slot uint32, x pendingLogin, q *auth.Callout) {
	realm := x.realm
	if q.Realm != "" {
		realm = w.core.Config.Realms.Find(wamp.UnsafeBytes(q.Realm))
	}

	timeout := q.Timeout
	if timeout == 0 {
		timeout = DefaultCalloutTimeout
	}
	timeout = min(timeout, w.core.Limits.HelloTimeout/2)

	serializer := w.core.Sessions.Receivers[slot].Serializer
	argsOf := authenticatorArgs
	if x.realm.LikeCrossbar {
		argsOf = crossbarAuthenticatorArgs
		if q.Attempt.HeadersDropped {
			w.core.Stats.Limited[route.LimitCallouts]++
			w.core.AbortSession(slot, wamp.ErrUnavailable, headersDroppedText)
			return
		}
	}

	var suspended *suspendedSession
	call := callout{
		realm:     realm,
		procedure: q.Procedure,
		timeout:   timeout,
		args:      argsOf(q, serializer),
		purpose:   route.ForLogin,
		owner:     session.LoginOwner(&q.Attempt.Channel),
	}
	suspended = w.callouts.start(slot, call, func(r *calloutResult) {
		v, ok := parseAuthenticatorResponse(r)
		if ok && v != nil && x.realm.LikeCrossbar {
			var err error
			x.welcomeExtra, err = readCrossbarResult(&w.core.Transcoding.Transcoder, r, v, serializer)
			if err != nil {
				ok = false
				r.failureReason = err.Error()
			}
		}

		if !ok {
			w.core.Stats.Unanswered++
		}
		if !w.callouts.endSuspension(slot, suspended) {
			return
		}

		o := q.Failed()
		if ok {
			o = q.Answered(v)
		}
		if r.tooManyCallouts && o.Refusal != nil {
			w.core.AbortSession(slot, o.Refusal.URI, calloutsFullText)
			return
		}

		if !ok || q.Unusable {
			w.logUnusableResponse(q, r)
		}

		if text := r.exceptionText(); text != "" {
			w.logException(&w.logins.exceptionLogLimiter, "authenticator", q.Procedure, text)

			// With a challenge, the authenticator can only fail to find the user, which must stay
			// secret.
			isDenied := o.Refusal != nil && o.Refusal.URI == wamp.ErrAuthenticationDenied
			if isDenied && q.Method == auth.MethodTicket && w.core.Sessions.OfBridge.Has(slot) {
				o.Refusal = auth.AuthenticatorExceptionRefusal
			}
		}

		w.applyAuthOutcome(slot, x, o)
		w.inboxes.advance(slot)
	})
}

// badAuthResponseLogInterval is the minimum time between log messages about unusable responses of
// authenticators. All such responses are counted.
const badAuthResponseLogInterval = int64(time.Minute)

// logException logs, at a limited rate, that an authenticator or authorizer has raised an
// exception.
func (w *Worker) logException(limiter *session.LogLimiter, kind, procedure, quotedText string) {
	if limiter.Allow(w.core.Now, badAuthResponseLogInterval) {
		text := fmt.Sprintf("the %s %.200q raised the exception %s", kind, procedure, quotedText)
		w.core.EmitEffect(session.Effect{Kind: session.FxLog, Level: 4, Text: text})
	}
}

// logUnusableResponse logs, at a limited rate, why an authenticator's response was unusable.
func (w *Worker) logUnusableResponse(q *auth.Callout, r *calloutResult) {
	if !w.logins.badResponseLogLimiter.Allow(w.core.Now, badAuthResponseLogInterval) {
		return
	}

	reason := cmp.Or(r.failureReason, q.UnusableReason)
	if r.claimsErr != nil {
		reason = r.claimsErr.Error()
	} else if reason == wamp.ErrNoSuchProcedure {
		reason = "it is not registered"
	} else if reason == "" {
		reason = "it must return a role, or a dict with a role and the fields that " + q.Method + " requires"
	}

	text := fmt.Sprintf("the authenticator %.200q returned no usable response, so logins were rejected: %s",
		q.Procedure, reason)
	w.core.EmitEffect(session.Effect{Kind: session.FxLog, Level: 4, Text: text})
}

// authenticatorArgs returns the arguments of an authenticator: the realm, the authid and the
// details. Empty details are omitted.
func authenticatorArgs(q *auth.Callout, s wamp.Serializer) []any {
	a := q.Attempt
	details := codec.Dict{{Key: "authmethod", Value: q.Method}, {Key: "session", Value: a.Session}}

	add := func(key, value string) {
		if value != "" {
			details = append(details, codec.DictEntry{Key: key, Value: value})
		}
	}
	add("authrole", a.AuthRole)
	add("ticket", string(q.Ticket))
	if len(a.Given) > 0 {
		details = append(details, codec.DictEntry{Key: "authextra", Value: codec.EncodedValue(a.Given)})
	}
	if d := connectionDetails(&a.Channel, s); len(d) > 0 { // the details include the client's certificate (AUT-06)
		details = append(details, codec.DictEntry{Key: "transport", Value: d})
	}

	return []any{a.Realm, a.AuthID, details}
}

// parseAuthenticatorResponse parses the authenticator's result, which is a role or a dict. For an
// ERROR, which means that the user is unknown, it returns nil and true. For any other response, ok
// is false.
func parseAuthenticatorResponse(r *calloutResult) (v *auth.UserInfo, ok bool) {
	switch {
	case r.failureReason != "":
		return nil, false
	case r.errorURI != "":
		return nil, true
	case len(r.args) != 1, r.claimsErr != nil:
		return nil, false
	}

	switch x := r.args[0].(type) {
	case string:
		return &auth.UserInfo{Role: x}, true
	case codec.Dict:
		v, ok = parseAuthenticatorDict(x)
		if ok {
			v.Claims = r.claims
		}
		return v, ok
	}
	return nil, false
}

// readClaims returns the claims in an authenticator's response. It reads them from the encoded
// payload, because the decoded args omit fractions and negative numbers.
func readClaims(f *wire.Frame, args []any) (auth.Claims, error) {
	var response codec.Dict
	if len(args) == 1 {
		response, _ = args[0].(codec.Dict)
	}
	if !slices.ContainsFunc(response, func(p codec.DictEntry) bool { return p.Key == "claims" && p.Value != nil }) {
		return auth.Claims{}, nil
	}

	text, err := codec.ToJSON(nil, f.Serializer, codec.EncodedArguments(f.Serializer, f.Payload)[0])
	if err != nil {
		return auth.Claims{}, fmt.Errorf("the claims cannot be represented as JSON: %w", err)
	}
	return auth.ParseResponseClaims(wamp.UnsafeString(text))
}

// parseAuthenticatorDict parses a result dict. It accepts the keys of this router's configuration
// and those of Crossbar's.
func parseAuthenticatorDict(d codec.Dict) (v *auth.UserInfo, ok bool) {
	v = &auth.UserInfo{}
	ok = true
	for _, p := range d {
		text, isText := p.Value.(string)
		number, isNumber := p.Value.(uint64)
		wantText := true
		wantNumber := false
		switch p.Key {
		case "authid":
			v.AuthID = text
		case "role", "authrole":
			v.Role = text
		case "realm":
			v.Realm = text
			v.HasRealm = isText
		case "secret":
			v.Secret = auth.Secret(text)
		case "salt":
			v.Salt = text
		case "kdf":
			v.KDF = text
		case "stored_key", "stored-key":
			v.StoredKey = text
		case "server_key", "server-key":
			v.ServerKey = text
		case "pubkey":
			v.PubKey = text
		case "iterations":
			v.Iterations = number
			wantText = false
			wantNumber = true
		case "keylen":
			v.KeyLen = number
			wantText = false
			wantNumber = true
		case "memory":
			v.Memory = number
			wantText = false
			wantNumber = true
		default:
			wantText = false
		}

		hasWrongType := (wantText && !isText) || (wantNumber && !isNumber)
		if p.Value != nil && hasWrongType {
			return nil, false
		}
	}
	return v, ok
}
