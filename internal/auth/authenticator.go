package auth

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"time"

	"kleeblatt/internal/wamp"
)

// Authenticator is a WAMP procedure that knows users who are not in the configuration. The router calls it
// with the realm, the authid and details (a dict). It returns a role, or a dict with what it knows of the
// user. An ERROR says that it does not know the name, or that a ticket is wrong. Users of the configuration
// come first. The authenticator is asked about them, too, so that the time of an answer does not tell which
// names the configuration has. But its answer about them does not count, and it does not see their tickets.
//
// A name that the authenticator does not know gets a challenge, too. The challenge is like that of a user of
// the configuration. Without such users it is for wampcra without a salt, and for scram by pbkdf2 with this
// router's own parameters. If an authenticator's users have other parameters, it should answer for unknown
// names with these parameters, in a dict without a role.
type Authenticator struct {
	Procedure string
	Realm     string        // where it is registered; "" for the realm that is joined
	Methods   []string      // that it is asked for
	Timeout   time.Duration // that it has to answer, at most half of what a client has for HELLO
}

// ProviderDynamic is the provider of principals for whom an authenticator vouched.
const ProviderDynamic = "dynamic"

// canonical is the method's name in the specification.
func canonical(method string) string {
	if method == MethodScramShort {
		return MethodScram
	}
	return method
}

// Inquiry is a question to an authenticator. Its content is in Attempt, and for the method ticket also in
// Ticket.
type Inquiry struct {
	*Authenticator
	Method  string // by the specification's name
	Attempt *Attempt
	Ticket  Secret

	Unusable bool // it has answered, and what it said lacks something, or has a value that cannot be

	realm  *Realm
	static *User // the user of the configuration who has the method; nil: none
	finish func(u *User, wrong *Refusal) Outcome
}

// Vouched is what an authenticator says of a user. Fields that it leaves out are empty.
type Vouched struct {
	AuthID string // needed where the client does not name itself
	Role   string
	Claims Claims
	Secret Secret // wampcra: what the client signs with; with a salt base64 of the derived bytes
	Salt   string // wampcra: text; scram: base64

	Iterations, KeyLen, Memory uint64

	KDF                  string // scram; "" for pbkdf2
	StoredKey, ServerKey string // scram: base64, or hex
	PubKey               string // cryptosign: the one that the client has to have shown
}

var (
	noSuchRole = &Refusal{wamp.ErrNoSuchRole,
		"this user's role does not exist in this realm; ask the operator to add it to roles"}
	unanswered = &Refusal{wamp.ErrAuthenticationFailed,
		"the authenticator did not respond; try again later"}
	errUnusable = errors.New("auth: the authenticator's response is invalid")
)

const (
	keyBytes     = 32      // of scram, SHA-256
	iterationMax = 1 << 24 // a client would be busy for seconds; more is a mistake
)

// Failed is the outcome if the authenticator was not there, or did not answer in time, or not in a form that
// makes sense. A client that would get a challenge still gets it, because it may be a user of the
// configuration. If its proof is wrong, it learns that the authenticator has failed.
func (q *Inquiry) Failed() Outcome { return q.over(nil, unanswered) }

// Answered is what follows from the authenticator's answer. nil says that it does not know the name, or that
// the ticket is wrong.
func (q *Inquiry) Answered(v *Vouched) Outcome {
	if v == nil {
		return q.over(nil, denied)
	}
	if v.Role == "" && q.tells() {
		model, err := q.nobody(v)
		if err != nil {
			q.Unusable = true
			return q.Failed()
		}
		return q.over(q.realm.madeUp(q.Attempt.AuthID, q.Method, model), denied)
	}
	u, err := v.user(q)
	if err != nil {
		q.Unusable = true
		return q.Failed()
	}
	return q.over(u, denied)
}

// over goes on with the user: a user of the configuration before all others, and a made-up one if a challenge
// would otherwise tell that the name is unknown. An authenticator cannot let a client in under a name of the
// configuration.
func (q *Inquiry) over(u *User, wrong *Refusal) Outcome {
	taken := u != nil && !u.nobody && q.realm.user(u.AuthID) != nil
	switch {
	case q.static != nil:
		u = q.static
	case taken && q.tells():
		u = q.realm.after(u, u.AuthID) // challenged like the authenticator's others
	case taken:
		u = nil
	case u == nil && q.tells():
		u = q.realm.madeUp(q.Attempt.AuthID, q.Method, q.realm.usuallyVouched(q.Attempt.AuthID))
	}
	return q.finish(u, wrong)
}

// tells says that challenges tell of the user for whom they are.
func (q *Inquiry) tells() bool { return q.Method == MethodCRA || q.Method == MethodScram }

// nobody is a model for names that the authenticator does not know, with the parameters that it gives.
func (q *Inquiry) nobody(v *Vouched) (*User, error) {
	like := *v // but for the secrets, which are made up
	like.AuthID, like.Role, like.Secret, like.StoredKey, like.ServerKey = "", q.realm.someRole(q.Attempt.AuthID), "-", noKey, noKey
	return like.user(q)
}

var noKey = hex.EncodeToString(make([]byte, keyBytes))

// user makes a user of what was said.
func (v *Vouched) user(q *Inquiry) (*User, error) {
	u := &User{AuthID: v.AuthID, Role: v.Role, provider: ProviderDynamic, claims: v.Claims}
	if asked := q.Attempt.AuthID; u.AuthID == "" {
		u.AuthID = asked
	} else if asked != "" && asked != u.AuthID {
		return nil, errUnusable
	}
	if u.Role == "" || v.Iterations > iterationMax || v.KeyLen > keyLenMax || v.Memory > argon2MemoryMax {
		return nil, errUnusable
	}
	var err error
	switch q.Method {
	case MethodCRA:
		u.CRA, err = v.cra()
	case MethodScram:
		u.Scram, err = v.scram()
	case MethodCryptosign:
		if v.PubKey != "" && v.PubKey != q.Attempt.Extra.PubKey {
			err = errUnusable
		}
	}
	if err == nil && u.AuthID == "" && q.Method != MethodAnonymous {
		err = errUnusable
	}
	return u, err
}

func (v *Vouched) cra() (*CRAKey, error) {
	k := &CRAKey{Key: []byte(v.Secret), Salt: v.Salt, Iterations: int(v.Iterations), KeyLen: int(v.KeyLen)}
	if v.Salt != "" && k.Iterations == 0 {
		k.Iterations = craIterations
	}
	if v.Salt != "" && k.KeyLen == 0 {
		k.KeyLen = craKeyLen
	}
	if v.Secret == "" {
		return nil, errUnusable
	}
	return k, nil
}

func (v *Vouched) scram() (*ScramKey, error) {
	k := &ScramKey{KDF: v.KDF, Iterations: int(v.Iterations), Memory: int(v.Memory)}
	if k.Salt = SaltOf(v.KDF, v.Salt); len(k.Salt) == 0 {
		return nil, errUnusable
	}
	if k.StoredKey, k.ServerKey = KeyOf(v.StoredKey), KeyOf(v.ServerKey); k.StoredKey == nil || k.ServerKey == nil {
		return nil, errUnusable
	}
	if k.KDF == "" {
		k.KDF = KDFPBKDF2
	}
	if k.Iterations < 1 || k.KDF != KDFPBKDF2 && (k.KDF != KDFArgon2 && k.KDF != KDFArgon2Text || k.Memory < 8) {
		return nil, errUnusable
	}
	return k, nil
}

// SaltOf reads the salt of a derived key: base64, or hex with KDFArgon2Text, as crossbar's configuration and
// authenticators write it. It is nil if it cannot be read.
func SaltOf(kdf, salt string) []byte {
	decode := base64.StdEncoding.DecodeString
	if kdf == KDFArgon2Text {
		decode = hex.DecodeString
	}
	b, err := decode(salt)
	if err != nil {
		return nil
	}
	return b
}

// KeyOf reads a derived key of 32 bytes in hex or base64, nil if it is neither.
func KeyOf(s string) []byte {
	if b, err := hex.DecodeString(s); err == nil && len(b) == keyBytes {
		return b
	}
	if b, err := base64.StdEncoding.DecodeString(s); err == nil && len(b) == keyBytes {
		return b
	}
	return nil
}

// ask is the outcome that an authenticator has to be asked, if there is one for the method. static is who has
// the method by the configuration.
func (r *Realm) ask(method string, a *Attempt, ticket Secret, static *User, finish func(u *User, wrong *Refusal) Outcome) Outcome {
	by := r.dynamic[canonical(method)]
	return Outcome{Inquiry: &Inquiry{
		Authenticator: by, Method: canonical(method), Attempt: a, Ticket: ticket, realm: r, static: static, finish: finish,
	}}
}

// AsksAnybody says whether there is an authenticator for any method.
func (r *Realm) AsksAnybody() bool { return len(r.dynamic) > 0 }

// asks says whether an authenticator is asked about those whom the configuration does not know.
func (r *Realm) asks(method string) bool { return r.dynamic[canonical(method)] != nil }

// let gives the user in who has proven all that is needed, or says why not.
func (r *Realm) let(u *User, method string, a *Attempt, wrong *Refusal) Outcome {
	switch {
	case u == nil || a.AuthID != "" && a.AuthID != u.AuthID || !u.mayBe(a.AuthRole):
		return Outcome{Refusal: wrong}
	case !r.hasRole(u.Role):
		return Outcome{Refusal: noSuchRole}
	}
	return Outcome{Principal: u.principal(method)}
}

// hasRole says whether a role is one of the realm's; where they are not told, any is.
func (r *Realm) hasRole(role string) bool {
	return r.roles == nil || r.roles[role] || r.base != nil && r.base.hasRole(role)
}
