package auth

import (
	"net/netip"
	"strings"

	"kleeblatt/internal/wamp"
)

// Method names as HELLO.Details.authmethods lists them and WELCOME.Details.authmethod repeats them.
const (
	MethodAnonymous   = "anonymous"
	MethodTicket      = "ticket"
	MethodCRA         = "wampcra"
	MethodScram       = "wamp-scram"
	MethodScramShort  = "scram" // as some clients spell it; they are answered in their own words
	MethodCryptosign  = "cryptosign"
	MethodCertificate = "tls"
)

// Attempt is what is known of a client that wants to join, from HELLO and from its connection. The Exchange
// keeps its strings.
type Attempt struct {
	Realm    string
	AuthID   string   // asked for; "" for none
	AuthRole string   // asked for; "" for any
	Methods  []string // in the client's order
	Extra    Extra    // HELLO.Details.authextra
	// the same as the client sent it, a dict in MessagePack, where an authenticator may be asked; nil: none
	Given   []byte
	Session uint64 // the id that WELCOME will give
	Millis  int64  // wall clock, milliseconds since 1970; it stands in challenges, nothing is decided by it

	Channel
}

// Channel is what is known of a client's connection.
type Channel struct {
	// the client's address: "tcp4:192.0.2.7:51234", "tcp6:…" or "unix"; behind a trusted proxy without the
	// port
	Peer    string
	Type    string       // "tcp", "tls" or "memory", which stands for Unix sockets
	Framing string       // "websocket" or "rawsocket"
	Secure  bool         // encrypted
	From    netip.Prefix // see Login

	// Binding gives the values that identify this connection (RFC 5929, RFC 9266), by the kind that clients
	// name. Each has 32 bytes. The first is the standard's; a client may sign any of them. There are none
	// where the connection cannot be bound by that kind.
	Binding     func(kind string) [][]byte
	Certificate string // SHA-256 of the client's certificate that was verified, in hex; "" for none
}

// Extra is a dict of short values as authextra carries them: text, and numbers where a method has numbers. A
// missing value is "" or 0.
type Extra struct {
	Nonce          string // scram
	Salt           string // scram, wampcra
	KDF            string // scram
	Challenge      string // wampcra, cryptosign; in HELLO: of the client to the router
	PubKey         string // cryptosign
	Signature      string // cryptosign, in CHALLENGE: the router's own
	ChannelBinding string // scram, cryptosign
	BindingData    string // scram: cbind_data
	Verifier       string // scram, in WELCOME
	Iterations     uint64 // scram, wampcra
	Memory         uint64 // scram: KiB, for argon2
	KeyLen         uint64 // wampcra

	short bool
}

// VerifierKey is the key under which WELCOME's authextra carries the verifier.
func (x *Extra) VerifierKey() string {
	if x.short {
		return "scram_server_signature"
	}
	return "verifier"
}

// Refusal is an ABORT: its URI, and what a person is told. Neither tells whether a user exists.
type Refusal struct{ URI, Text string }

// The texts of refusals are the same for an unknown user, a user who does not have the method, and a wrong
// credential.
var (
	denied    = &Refusal{wamp.ErrAuthenticationDenied, "invalid credentials"}
	noBinding = &Refusal{wamp.ErrAuthenticationFailed,
		"this connection does not support the requested channel_binding"}
	tooLong = &Refusal{wamp.ErrAuthenticationFailed,
		"authid, authrole or a value of authextra is longer than 512 bytes"}
	unreadable = &Refusal{wamp.ErrAuthenticationFailed,
		"authextra is malformed or lacks a field that the authentication method requires"}
)

// noMethod refuses what the client offers. Which methods a realm takes is no secret: anybody can try them
// all.
func (r *Realm) noMethod(offered []string, onlyAnonymous bool) *Refusal {
	var taken []string
	for _, m := range [...]string{MethodAnonymous, MethodTicket, MethodCRA, MethodScram, MethodCryptosign, MethodCertificate} {
		if r.speaks(m) {
			taken = append(taken, m)
		}
	}
	remedy := "; offer one of these in authmethods: " + strings.Join(taken, ", ")
	if taken == nil {
		remedy = "; no authentication method is configured for it"
	}
	if onlyAnonymous {
		return &Refusal{wamp.ErrAuthenticationRequired,
			"this realm does not accept anonymous sessions" + remedy}
	}
	return &Refusal{wamp.ErrNoMatchingAuthMethod, "this realm does not accept authmethods " + wamp.Quoted(strings.Join(offered, ", ")) + remedy}
}

// textMax bounds what a client says of itself in HELLO, in bytes of each text: it is kept while the client is
// challenged, and its authid comes back in the challenge, where one byte may take six. Names in directories
// are the longest in use.
const textMax = 512

// tooLong says that a text of the attempt is longer than it may be.
func (a *Attempt) tooLong() bool {
	x := &a.Extra
	return max(len(a.AuthID), len(a.AuthRole), len(x.Nonce), len(x.Challenge), len(x.PubKey), len(x.ChannelBinding), len(x.BindingData)) > textMax
}

// Outcome is what follows from HELLO or AUTHENTICATE: exactly one of its pointers is set.
type Outcome struct {
	Principal *Principal // WELCOME, with Welcome as its authextra
	Refusal   *Refusal   // ABORT
	Cause     string     // of Refusal, for operators alone; "": what it says itself
	Exchange  *Exchange  // CHALLENGE: method and extra of it; kept until AUTHENTICATE comes or the time is over
	Inquiry   *Inquiry   // an authenticator is to be asked first
	KeyWait   *KeyWait   // the keys of the token's issuer are being fetched
	Welcome   Extra

	noGuess bool // of Refusal: it does not tell the client that a credential was wrong
}

// Exchange is a challenge that waits for its answer. It is used once.
type Exchange struct {
	Method    string // as the client spelled it
	Challenge Extra

	realm   *Realm
	attempt *Attempt
	user    *User    // a made-up one if the client named no user that we know
	wrong   *Refusal // what a wrong answer gets
	verify  func(signature string, extra *Extra) (welcome Extra, ok bool)
}

// Begin takes HELLO. The client's first method that is possible in the realm counts (AUT-01). A client that
// offers none counts as anonymous (AUT-07). random returns uniform bits that cannot be predicted.
func (r *Realm) Begin(a *Attempt, random func() uint64) Outcome {
	offered := a.Methods
	if len(offered) == 0 {
		offered = []string{MethodAnonymous}
	}
	onlyAnonymous := true
	switch {
	case a.tooLong():
		return Outcome{Refusal: tooLong}
	case a.AuthRole != "" && !r.hasRole(a.AuthRole):
		return Outcome{Refusal: &Refusal{wamp.ErrNoSuchRole, "this realm has no role " + wamp.Quoted(a.AuthRole) + "; omit authrole to use your user's role"}}
	}
	for _, m := range offered {
		onlyAnonymous = onlyAnonymous && m == MethodAnonymous
		if !r.speaks(m) || m == MethodCertificate && a.Certificate == "" {
			continue
		}
		return r.begin(m, a, random)
	}
	return Outcome{Refusal: r.noMethod(offered, onlyAnonymous)}
}

func (r *Realm) begin(method string, a *Attempt, random func() uint64) Outcome {
	switch method {
	case MethodAnonymous:
		return r.beginAnonymous(a, random)
	case MethodCertificate:
		return r.byCertificate(a)
	case MethodCryptosign:
		return r.beginCryptosign(a, random)
	}
	if a.AuthID == "" && (method != MethodTicket || r.tokens == nil) {
		// only a key and a token name their user without it (TIK-02, CSG-06)
		return Outcome{Refusal: &Refusal{wamp.ErrAuthenticationDenied, "authmethod " + method + " requires an authid in HELLO"}, noGuess: true}
	}
	if r.asks(method) && method != MethodTicket { // a ticket is shown to it
		return r.ask(method, a, "", r.static(a.AuthID, method), func(u *User, wrong *Refusal) Outcome { return r.challenge(method, a, u, wrong, random) })
	}
	u := r.static(a.AuthID, method)
	if made := r.madeUp(a.AuthID, method, nil); u == nil { // made for all, since it takes its time
		u = made
	}
	return r.challenge(method, a, u, denied, random)
}

// challenge begins the exchange with a user, who may be made up.
func (r *Realm) challenge(method string, a *Attempt, u *User, wrong *Refusal, random func() uint64) Outcome {
	x := &Exchange{Method: method, realm: r, attempt: a, user: u, wrong: wrong}
	switch method {
	case MethodTicket:
		x.verify = u.verifyTicket
	case MethodCRA:
		x.beginCRA(a, random)
	default:
		return x.beginScram(a, random)
	}
	return Outcome{Exchange: x}
}

// Answer takes AUTHENTICATE. A wrong answer for a user that exists and any answer for one that does not cost
// the same.
func (x *Exchange) Answer(signature string, extra *Extra) Outcome {
	welcome, ok := x.verify(signature, extra)
	u := x.user
	switch {
	case ok && !u.nobody && u.mayBe(x.attempt.AuthRole):
		if !x.realm.hasRole(u.Role) {
			return Outcome{Refusal: noSuchRole}
		}
		return Outcome{Principal: u.principal(x.Method), Welcome: welcome}
	case x.Method == MethodTicket && x.realm.tokens != nil && isToken(signature):
		return x.realm.byToken(signature, x.attempt)
	case x.Method == MethodTicket && x.realm.asks(MethodTicket) && x.attempt.AuthID != "":
		// these values may be the user's secret for another method, so they are not shown
		if x.realm.user(x.attempt.AuthID) != nil {
			signature = ""
		}
		return x.realm.ask(x.Method, x.attempt, Secret(signature), nil, func(vouched *User, wrong *Refusal) Outcome {
			return x.realm.let(vouched, x.Method, x.attempt, wrong)
		})
	case x.Method == MethodTicket && x.realm.tokens != nil && x.attempt.AuthID == "":
		return Outcome{Refusal: BadToken, Cause: whyNoToken(signature)}
	case x.Method == MethodTicket && x.realm.tokens != nil && x.realm.user(x.attempt.AuthID) == nil && !x.realm.AsksAnybody():
		// The client gets the same refusal as for a wrong password, so it cannot find out which users exist.
		return Outcome{Refusal: x.wrong, Cause: "the authid is not in users, and " + whyNoToken(signature)}
	}
	return Outcome{Refusal: x.wrong}
}

// beginAnonymous lets the client in, or asks the authenticator about it.
func (r *Realm) beginAnonymous(a *Attempt, random func() uint64) Outcome {
	p := Anonymous(random)
	p.AuthRole = r.anonymousRole
	if r.anonymous || !r.asks(MethodAnonymous) {
		return Outcome{Principal: &p}
	}
	return r.ask(MethodAnonymous, a, "", nil, func(u *User, wrong *Refusal) Outcome {
		if u != nil && u.AuthID == "" {
			u.AuthID = p.AuthID
		}
		return r.let(u, MethodAnonymous, a, wrong)
	})
}

func (r *Realm) byCertificate(a *Attempt) Outcome {
	u := r.userWithCertificate(a.Certificate)
	if u == nil && r.asks(MethodCertificate) {
		return r.ask(MethodCertificate, a, "", nil, func(u *User, wrong *Refusal) Outcome { return r.let(u, MethodCertificate, a, wrong) })
	}
	return r.let(u, MethodCertificate, a, denied)
}
