package worker

import (
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// pendingLogin is a login between HELLO and WELCOME. The timeout for HELLO also covers a challenge
// (CRA-04).
type pendingLogin struct {
	*auth.Exchange
	sessionID    uint64 // the session id for WELCOME; the challenge may contain it
	realm        *route.Realm
	roles        wamp.Roles
	login        auth.Login
	secret       auth.SecretID
	extraDetails []byte     // additional session details, a dict in MessagePack; nil: none
	welcomeExtra codec.Dict // the extra that an authenticator returned, in the client's serializer
	// If the client has omitted its realm, these fields describe its HELLO in case it is assigned
	// to a strict realm.
	strictViolation           error
	strictDrainWithoutGoodbye bool
	helloAt                   int64  // when HELLO arrived
	reloadGeneration          uint32 // the worker's count of reloads when HELLO arrived
}

// loginState holds the state of the sessions that have not received WELCOME yet. A session's
// entries are removed when its login ends.
type loginState struct {
	awaitingAuthenticate map[uint32]pendingLogin // the logins that wait for a response to CHALLENGE, by slot
	channels             connectionDetailsTable
	keyWaits             map[uint32]*issuerKeyWait // the logins that wait for an issuer's keys, by slot
	heldSearches         []heldSearch              // the logins that wait for InRedialed
	// limits the log messages about unusable responses of authenticators
	badResponseLogLimiter session.LogLimiter
	exceptionLogLimiter   session.LogLimiter // limits the log messages about their exceptions
	renewalLogLimiter     session.LogLimiter // limits the log messages about refused token renewals
	oldSecretLogLimiter   session.LogLimiter // limits the log messages about logins with an old secret

	brokerFeatures, dealerFeatures []string // the features that WELCOME announces; never modified
}

func (l *loginState) init(limits *session.Limits) {
	l.channels.maxLargeBytes = limits.QueueSize(maxLargeHeaderBytes)
	l.awaitingAuthenticate = map[uint32]pendingLogin{}
	l.channels.pendingLoginsBySlot = map[uint32]*auth.Channel{}
	l.keyWaits = map[uint32]*issuerKeyWait{}
	l.brokerFeatures = wamp.BrokerFeatures()
	l.dealerFeatures = wamp.DealerFeatures()
}

func (l *loginState) removeLogin(slot uint32) {
	delete(l.awaitingAuthenticate, slot)
	l.channels.endLogin(slot)
	delete(l.keyWaits, slot)
}

// authenticate starts a login with the realm's authentication methods.
func (w *Worker) authenticate(slot uint32, realm *route.Realm, h *codec.Hello) {
	x := pendingLogin{
		realm:            realm,
		roles:            h.Roles,
		helloAt:          w.core.Now,
		reloadGeneration: w.authorization.reloadRecheck.reloadGeneration,
	}
	if realm.Name == "" {
		x.strictViolation = w.core.CurrentInput.Parser.CheckStrict(wamp.Hello)
		x.strictDrainWithoutGoodbye = w.core.Config.DrainClose.AppliesToClient(true, h)
	}
	if !realm.LikeCrossbar {
		w.logins.channels.dropHeaders(slot)
	}

	a := auth.Attempt{
		Realm: realm.Name, AuthID: string(h.AuthID), AuthRole: string(h.AuthRole),
		Session: w.core.NewSessionID(), Millis: w.core.Config.Epoch + w.core.Now/1e6,
		Channel: w.logins.channels.get(slot),
	}

	s := &w.core.Sessions.BySlot[slot] // the realm and authid are set now, so that a failed login can be logged
	s.Realm = realm
	s.AuthID = a.AuthID
	w.core.Sessions.InProcess.Set(slot, a.IsInProcess)
	for _, m := range h.AuthMethods {
		a.Methods = append(a.Methods, string(m))
	}

	var ok bool
	a.Extra, ok = w.parseAuthExtra(slot, wamp.Hello, h.AuthExtra)
	if !ok {
		return
	}

	r := realm.CurrentAuth().On(a.Listener)
	if r.AsksAnybody() {
		var reason string
		a.Given, reason = w.encodeExtraForAuthenticator(w.core.Sessions.Receivers[slot].Serializer, h.AuthExtra)
		if reason != "" {
			w.core.AbortSession(slot, wamp.ErrAuthenticationFailed, reason)
			return
		}
	}

	x.sessionID = a.Session
	x.login = a.Login()
	if realm.LikeCrossbar {
		s := w.core.Sessions.Receivers[slot].Serializer
		x.extraDetails = encodeCrossbarDetails(&a.Channel, s, w.encodePublicAuthExtra(s, h.AuthExtra))
	}

	o := w.beginLogin(slot, r, &a)
	a.Methods = nil // frees the list, because the attempt stays in memory during a challenge
	w.applyAuthOutcome(slot, x, o)
}

// onAuthenticate handles the client's response to CHALLENGE.
func (w *Worker) onAuthenticate(slot uint32, x pendingLogin, m *codec.Message) {
	delete(w.logins.awaitingAuthenticate, slot)
	signature := string(m.URI)
	x.login.Token = x.Token(signature)
	if extra, ok := w.parseAuthExtra(slot, wamp.Authenticate, m.Dict); ok {
		w.applyAuthOutcome(slot, x, x.Answer(signature, &extra))
	}
}

// applyAuthOutcome continues a login with WELCOME, CHALLENGE or ABORT (AUT-02), or waits for an
// authenticator or an issuer's keys.
func (w *Worker) applyAuthOutcome(slot uint32, x pendingLogin, o auth.Outcome) {
	if o.Assignment != nil {
		o = x.enterAssignedRealm(o.Assignment, w.core.Config.Realms, w.logins.channels.listenerOf(slot))
		w.core.Sessions.BySlot[slot].Realm = x.realm
		if x.realm.Strict {
			w.core.Sessions.Receivers[slot].DrainWithoutGoodbye = x.strictDrainWithoutGoodbye
		}
	}

	isRelay := w.logins.channels.listenerOf(slot) == auth.RelayListener
	if o.Principal != nil && o.Principal.AuthID == auth.RelayAuthID && !isRelay {
		o = auth.Outcome{Refusal: auth.ReservedAuthIDRefusal}
	}

	isFromProgram := w.logins.channels.listenerOf(slot) == auth.ProgramListener
	needsNoProof := isRelay || isFromProgram ||
		(o.Principal != nil && session.AuthSourceOf(o.Principal) == route.AuthAnonymous)
	switch {
	case !needsNoProof && !w.core.Config.Throttle.Admit(x.login, o.Failure()):
		w.core.AbortSession(slot, auth.ThrottledRefusal.URI, auth.ThrottledRefusal.Text)
	case o.Principal != nil && x.realm.Strict && x.strictViolation != nil:
		w.core.AbortForViolation(slot, x.strictViolation.Error())
	case o.Principal != nil:
		o.Principal.RecordCertificate(new(w.logins.channels.get(slot)))
		x.secret = o.Secret
		w.openSessionAndWelcome(slot, &x, o.Principal, &o.Welcome)
	case o.Callout != nil:
		w.callAuthenticator(slot, x, o.Callout)
	case o.KeyWait != nil:
		w.awaitIssuerKey(slot, x, o.KeyWait)
	case o.Exchange != nil:
		x.Exchange = o.Exchange
		w.logins.awaitingAuthenticate[slot] = x
		at := len(w.core.Arena)
		w.core.Arena = codec.AppendChallenge(w.core.Arena, w.core.Sessions.Receivers[slot].Serializer, x.Method,
			x.challengeFields())
		w.core.Send(slot, at, true)
	default:
		w.core.Stats.Denied++
		if o.Cause != "" {
			w.core.SetEndReason(session.End{
				Cause:  session.EndByRouter,
				Reason: o.Refusal.URI,
				Text:   o.Cause,
				Untold: true,
			})
		}
		w.core.AbortSession(slot, o.Refusal.URI, o.Refusal.Text)
	}
}

// oldSecretLogInterval is the least time between two log messages about logins with an old secret.
const oldSecretLogInterval = int64(10 * time.Second)

// recordSecret notes the password or ticket of a new session. It also counts and logs the use of an
// old one, because a short session is gone before an operator lists the sessions.
func (w *Worker) recordSecret(slot uint32, peer string, secret auth.SecretID) {
	w.core.Sessions.Notes.SetSecret(slot, secret)
	if secret == 0 || !w.core.Sessions.UsesOldSecret(slot, w.logins.channels.listenerOf(slot)) {
		return
	}

	w.core.Stats.OldSecretLogins++
	if w.logins.oldSecretLogLimiter.Allow(w.core.Now, oldSecretLogInterval) {
		text := "user " + wamp.Quoted(
			w.core.Sessions.BySlot[slot].AuthID,
		) + " has logged in with its old secret from " +
			peer + ", with the agent " + wamp.Quoted(
			w.core.Sessions.Notes.Agent(slot),
		) + ": give that program the new one"
		w.core.EmitEffect(session.Effect{Kind: session.FxLog, Level: 4, Text: text})
	}
}

// enterAssignedRealm moves the login of a client that has omitted its realm to the one that the
// authenticator returned.
func (l *pendingLogin) enterAssignedRealm(a *auth.RealmAssignment, realms *route.Realms, listener string) auth.Outcome {
	name := wamp.UnsafeBytes(a.Realm)
	if !session.ValidURI(name, wamp.Exact, false) {
		return a.Complete(nil)
	}

	realm := realms.Find(name)
	if realm == nil {
		return a.Complete(nil)
	}

	o := a.Complete(realm.CurrentAuth().On(listener))
	if o.Principal != nil {
		l.realm = realm
	}
	return o
}

// parseAuthExtra parses an authextra dict. If it is malformed, it aborts the session and returns
// false.
func (w *Worker) parseAuthExtra(slot uint32, t wamp.MessageType, dict []byte) (auth.Extra, bool) {
	var x codec.AuthExtra
	if err := w.core.CurrentInput.Parser.ParseAuthExtra(w.core.Sessions.Receivers[slot].Serializer, t, dict, &x); err !=
		nil {
		w.core.AbortForViolation(slot, err.Error())
		return auth.Extra{}, false
	}
	return auth.Extra{
		Nonce: string(x.Nonce), Challenge: string(x.Challenge), PubKey: string(x.PubKey),
		ChannelBinding: string(x.ChannelBinding), BindingData: string(x.BindingData),
	}, true
}

// challengeFields returns the non-empty fields of the login's challenge.
func (l *pendingLogin) challengeFields() (out []codec.DictField) {
	x := &l.Challenge
	// Crossbar always sends this key.
	if l.realm.LikeCrossbar && l.Method == auth.MethodCryptosign && x.ChannelBinding == "" {
		out = append(out, codec.DictField{Key: "channel_binding", IsNull: true})
	}

	for _, f := range [...]codec.DictField{
		codec.TextField("challenge", x.Challenge), codec.TextField("nonce", x.Nonce), codec.TextField("salt", x.Salt),
		codec.TextField("kdf", x.KDF), codec.TextField("channel_binding", x.ChannelBinding),
		codec.TextField("pubkey", x.PubKey), codec.TextField("signature", x.Signature),
		codec.UintField("iterations", x.Iterations), codec.UintField("memory", x.Memory),
		codec.UintField("keylen", x.KeyLen),
	} {
		if f.Text != "" || f.Uint != 0 {
			out = append(out, f)
		}
	}
	return out
}
