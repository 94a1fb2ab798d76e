package auth

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"kleeblatt/internal/wamp"
)

// Authenticator is a WAMP procedure that authenticates users who are not in the configuration. The
// router calls it with the realm, the authid and a dict of details. It returns a role, or a dict
// that describes the user. An ERROR means that the name is unknown or the ticket is wrong.
// Configured users take precedence. The router calls the authenticator for them too, so that the
// response time does not reveal which names are configured. But it ignores the response, and never
// passes their tickets.
//
// A client whose name the authenticator does not know still gets a challenge, which resembles that
// of a configured user. If there are no configured users, that challenge has no salt for wampcra,
// and uses pbkdf2 with the router's default parameters for scram. If the authenticator's real users
// have other parameters, it should return those for unknown names too, in a dict without a role, so
// that the challenge does not reveal which names exist.
type Authenticator struct {
	Procedure string
	Realm     string        // the realm where the procedure is registered; "" for the realm that the client joins
	Methods   []string      // the authentication methods that the authenticator handles
	Listeners []string      // the names of the listeners whose clients it authenticates; nil for all
	Timeout   time.Duration // how long a login waits for the procedure's result; at most half of the HELLO timeout
	// ServesCrossbarRealm is true if a realm that is like Crossbar uses the authenticator. Only
	// NewRealmless reads it.
	ServesCrossbarRealm bool
}

// ProviderDynamic is the authprovider of principals that an authenticator has authenticated.
const ProviderDynamic = "dynamic"

// canonicalMethod returns the method's name in the specification.
func canonicalMethod(method string) string {
	if method == MethodScramShort {
		return MethodScram
	}
	return method
}

// Callout is a pending call to an authenticator. The call's arguments come from the fields Attempt
// and AuthID and, for ticket authentication, from the Ticket field.
type Callout struct {
	*Authenticator
	Method  string // the authentication method, as the specification spells it
	Attempt *Attempt
	AuthID  string // the authid that the client sent, or the one proposed for an anonymous client
	Ticket  Secret

	Unusable bool // true if the authenticator's response lacks a required field or has an invalid value
	// UnusableReason tells the operator what is wrong with the authid of an unusable response. It
	// is "" for other mistakes.
	UnusableReason string

	realm       *Realm
	staticUser  *User // the configured user with this authid and method, or nil if there is none
	resumeLogin func(u *User, onFailure *Refusal) Outcome
}

// UserInfo is an authenticator's description of a user. Omitted fields are empty.
type UserInfo struct {
	AuthID string // the user's name; required if the client sent no authid
	Role   string
	Claims Claims
	Extra  string // the extra for WELCOME and authorizers, as a dict in MessagePack
	// Realm is the only realm that the user may join, if HasRealm is true.
	Realm    string
	HasRealm bool
	Secret   Secret // the signing key for wampcra; if there is a salt, the derived key in base64
	Salt     string // the salt, as plain text for wampcra and in base64 for scram

	// These are the parameters of the key derivation. KeyLen (in bytes) applies to wampcra, and
	// Memory (in KiB) to scram with argon2.
	Iterations, KeyLen, Memory uint64

	KDF                  string // scram's key derivation function; "" for pbkdf2
	StoredKey, ServerKey string // scram's derived keys, in base64 or hex
	PubKey               string // the cryptosign key that the client must have presented
}

var (
	noSuchRole = &Refusal{
		wamp.ErrNoSuchRole,
		"this user's role does not exist in this realm; " +
			"ask the operator to add it to roles, and to login_roles if the realm has that key",
	}
	authenticatorFailed = &Refusal{wamp.ErrAuthenticationFailed,
		"the authenticator did not respond; try again later"}
	// AuthenticatorExceptionRefusal tells the HTTP bridge that the authenticator has raised an
	// exception. It counts as a failed login, because some authenticators deny in this way.
	AuthenticatorExceptionRefusal = &Refusal{wamp.ErrAuthenticationDenied,
		"the authenticator raised an exception; the node's log has the cause"}
	errInvalidResponse = errors.New("auth: the authenticator's response is invalid")
)

const (
	scramKeyBytes    = 32      // the size of a scram key (SHA-256)
	maxKDFIterations = 1 << 24 // limits key derivation; this many iterations already take a client seconds
)

// Failed returns the outcome of the login if the authenticator is not registered, times out or
// returns an invalid response. If the authentication method uses a challenge, the client is still
// challenged, because it may be a configured user. If its response is then wrong, the refusal
// states that the authenticator failed.
func (c *Callout) Failed() Outcome { return c.continueLoginAs(nil, authenticatorFailed) }

// Answered completes the callout, and returns the outcome for the authenticator's response. A nil v
// means that the name is unknown or the ticket is wrong.
func (c *Callout) Answered(v *UserInfo) Outcome {
	if v == nil {
		return c.continueLoginAs(nil, invalidCredentials)
	}

	if v.Role == "" && c.challengeRevealsUser() {
		model, err := c.decoyModelUser(v)
		if err != nil {
			c.Unusable = true
			return c.Failed()
		}
		return c.continueLoginAs(c.realm.decoyUserFor(c.Attempt.AuthID, c.Method, model), invalidCredentials)
	}

	u, err := v.toUser(c)
	if err != nil {
		c.Unusable = true
		return c.Failed()
	}
	return c.continueLoginAs(u, invalidCredentials)
}

// continueLoginAs continues the login with u, the user that the authenticator described, or nil. A
// configured user with the same name takes precedence, so an authenticator cannot admit a client
// under that name. If there is no user and the challenge would reveal that, the client gets the
// challenge of a made-up (decoy) user.
func (c *Callout) continueLoginAs(u *User, onFailure *Refusal) Outcome {
	isConfiguredName := u != nil && !u.isDecoy && c.realm.reservedUsers.hasAuthID(u.AuthID)
	switch {
	case c.staticUser != nil:
		u = c.staticUser
	case isConfiguredName && c.challengeRevealsUser():
		u = c.realm.decoyUserFromModel(u, u.AuthID) // the challenge resembles those of the authenticator's other users
	case isConfiguredName:
		u = nil
	case u == nil && c.challengeRevealsUser():
		u = c.realm.decoyUserFor(c.Attempt.AuthID, c.Method, c.realm.defaultDynamicDecoyModel(c.Attempt.AuthID))
	}

	return c.resumeLogin(u, onFailure)
}

// challengeRevealsUser reports whether the method's challenge contains data about the user, such as
// a salt.
func (c *Callout) challengeRevealsUser() bool {
	return c.Method == MethodCRA || c.Method == MethodScram
}

// decoyModelUser builds a user with the key derivation parameters of the authenticator's response
// v. When the authenticator does not know a name, the made-up (decoy) user for that name imitates
// this user.
func (c *Callout) decoyModelUser(v *UserInfo) (*User, error) {
	info := *v // a copy of the response, whose secrets are replaced with dummies below
	info.AuthID = ""
	info.Role = c.realm.decoyRole(c.Attempt.AuthID)
	info.Secret = "-"
	info.StoredKey = zeroKeyHex
	info.ServerKey = zeroKeyHex
	return info.toUser(c)
}

var zeroKeyHex = hex.EncodeToString(make([]byte, scramKeyBytes))

// toUser validates the response and converts it to a User.
func (ui *UserInfo) toUser(q *Callout) (*User, error) {
	u := &User{
		AuthID:           ui.AuthID,
		Role:             ui.Role,
		authProviderName: ProviderDynamic,
		claims:           ui.Claims,
		authExtraMsgpack: ui.Extra,
		assignedRealm:    ui.Realm,
		hasAssignedRealm: ui.HasRealm,
	}
	if requested := q.Attempt.AuthID; u.AuthID == "" {
		u.AuthID = requested
	} else if requested != "" && requested != u.AuthID {
		q.UnusableReason = "its authid differs from the one that the client sent; return the same one, or none"
		return nil, errInvalidResponse
	}

	if len(u.AuthID) > maxHelloFieldBytes { // a longer name could not be revoked
		q.UnusableReason = fmt.Sprintf("its authid has %d bytes, but the limit is %d",
			len(u.AuthID), maxHelloFieldBytes)
		return nil, errInvalidResponse
	}

	exceedsLimits := ui.Iterations > maxKDFIterations || ui.KeyLen > maxDerivedKeyBytes ||
		ui.Memory > maxArgon2MemoryKiB
	if u.Role == "" || exceedsLimits {
		return nil, errInvalidResponse
	}

	var err error
	switch q.Method {
	case MethodCRA:
		u.CRA, err = ui.craKey()
	case MethodScram:
		u.Scram, err = ui.scramKey()
	case MethodCryptosign:
		if ui.PubKey != "" && ui.PubKey != q.Attempt.Extra.PubKey {
			err = errInvalidResponse
		}
	}

	if err == nil && u.AuthID == "" && q.Method != MethodAnonymous {
		q.UnusableReason = "it must return a dict with an authid, because the client sent none"
		err = errInvalidResponse
	}
	return u, err
}

func (ui *UserInfo) craKey() (*CRAKey, error) {
	k := &CRAKey{Key: []byte(ui.Secret), Salt: ui.Salt, Iterations: int(ui.Iterations), KeyLen: int(ui.KeyLen)}
	if ui.Salt != "" && k.Iterations == 0 {
		k.Iterations = DefaultCRAIterations
	}
	if ui.Salt != "" && k.KeyLen == 0 {
		k.KeyLen = DefaultCRAKeyLen
	}

	if ui.Secret == "" {
		return nil, errInvalidResponse
	}
	return k, nil
}

func (ui *UserInfo) scramKey() (*ScramKey, error) {
	k := &ScramKey{KDF: ui.KDF, Iterations: int(ui.Iterations), Memory: int(ui.Memory)}
	k.Salt = DecodeSalt(ui.KDF, ui.Salt)
	if len(k.Salt) == 0 {
		return nil, errInvalidResponse
	}

	k.StoredKey = DecodeDerivedKey(ui.StoredKey)
	k.ServerKey = DecodeDerivedKey(ui.ServerKey)
	if k.StoredKey == nil || k.ServerKey == nil {
		return nil, errInvalidResponse
	}

	if k.KDF == "" {
		k.KDF = KDFPBKDF2
	}
	isValidArgon2 := (k.KDF == KDFArgon2 || k.KDF == KDFArgon2Text) && k.Memory >= 8
	if k.Iterations < 1 || (k.KDF != KDFPBKDF2 && !isValidArgon2) {
		return nil, errInvalidResponse
	}
	return k, nil
}

// DecodeSalt decodes the salt of a derived key from base64, or from hex for KDFArgon2Text, which is
// Crossbar's format. It returns nil if the salt is malformed.
func DecodeSalt(kdf, salt string) []byte {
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

// DecodeDerivedKey decodes a derived key of 32 bytes from hex or base64. It returns nil if the key
// is malformed.
func DecodeDerivedKey(s string) []byte {
	if b, err := hex.DecodeString(s); err == nil && len(b) == scramKeyBytes {
		return b
	}
	if b, err := base64.StdEncoding.DecodeString(s); err == nil && len(b) == scramKeyBytes {
		return b
	}
	return nil
}

// startCallout returns an outcome that makes the router call the authenticator for the method. The
// parameter static is the configured user with the client's authid and this method, or nil. The
// function finish continues the login after the authenticator has responded.
func (r *Realm) startCallout(
	method string,
	a *Attempt,
	ticket Secret,
	static *User,
	finish func(u *User, onFailure *Refusal) Outcome,
) Outcome {
	authenticator := r.authenticators[canonicalMethod(method)]
	return Outcome{Callout: &Callout{
		Authenticator: authenticator,
		Method:        canonicalMethod(method),
		Attempt:       a,
		AuthID:        a.AuthID,
		Ticket:        ticket,
		realm:         r,
		staticUser:    static,
		resumeLogin:   finish,
	}}
}

// AsksAnybody reports whether the realm has an authenticator for any method.
func (r *Realm) AsksAnybody() bool { return len(r.authenticators) > 0 }

// hasAuthenticatorFor reports whether the realm has an authenticator for the method.
func (r *Realm) hasAuthenticatorFor(method string) bool {
	return r.authenticators[canonicalMethod(method)] != nil
}

// admitVerifiedUser returns the principal of a user whose credentials are verified, or a refusal if
// the user is nil, does not match the requested authid and role, or fails the checks of admit.
func (r *Realm) admitVerifiedUser(u *User, method string, a *Attempt, onFailure *Refusal) Outcome {
	if u == nil || (a.AuthID != "" && a.AuthID != u.AuthID) || !u.matchesRole(a.AuthRole) {
		return Outcome{Refusal: onFailure}
	}
	return r.admitToRealm(u, method, a.Realm, Extra{})
}

// hasRole reports whether the role exists in the realm and may join it. If the realm has no list of
// roles, every role exists.
func (r *Realm) hasRole(role string) bool {
	return r.AdmitsRole(role) && (r.roles == nil || r.roles[role] || (r.baseRealm != nil && r.baseRealm.hasRole(role)))
}
