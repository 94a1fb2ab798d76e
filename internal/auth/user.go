package auth

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"
)

// User is a user with its credentials. It comes from the configuration, a token or an
// authenticator, or it is a decoy (a fake user for an unknown name). A credential field with the
// zero value disables its authentication method.
type User struct {
	AuthID    string
	Role      string
	Realms    []string // the realms that the user may join; nil for all
	Listeners []string // the names of the listeners on which the user may log in; nil for all

	Ticket Secret
	CRA    *CRAKey // the key for challenge-response authentication (wampcra)
	Scram  *ScramKey
	// The old secrets are accepted too, while the ones above replace them. A key must have the same
	// salt and cost parameters as its successor, because both share one challenge.
	OldTicket Secret
	OldCRA    *CRAKey
	OldScram  *ScramKey

	Keys         []PublicKey // the user's public keys for cryptosign
	Certificates []string    // the SHA-256 hashes of the user's client certificates, in hex

	authProviderName string // the user's authprovider; "" for ProviderStatic
	origin           Origin // describes the token or cryptosign key that identified the user; zero otherwise
	claims           Claims
	authExtraMsgpack string // see UserInfo.Extra
	// assignedRealm is the realm that an authenticator returned, if hasAssignedRealm is true.
	assignedRealm    string
	hasAssignedRealm bool
	validFor         time.Duration // how long a session with the user's token may last; 0 without a token
	// true for a decoy: a fake user that stands in for an unknown name and can never log in
	isDecoy bool
}

// Secret is text that must not be printed: it formats as dots.
type Secret string

// String implements fmt.Stringer for logs and messages.
func (Secret) String() string { return "•••" }

// GoString implements fmt.GoStringer.
func (Secret) GoString() string { return "•••" }

// MarshalText implements encoding.TextMarshaler, so that no encoder writes the secret.
func (Secret) MarshalText() ([]byte, error) { return []byte("•••"), nil }

func (u *User) matchesRole(role string) bool { return role == "" || role == u.Role }

func (u *User) toPrincipal(method string) *Principal {
	p := &Principal{
		AuthID:       u.AuthID,
		AuthRole:     u.Role,
		AuthMethod:   method,
		AuthProvider: u.authProvider(),
		Origin:       u.origin,
	}
	p.Claims = u.claims
	p.ValidFor = u.validFor
	if u.authProviderName == ProviderDynamic {
		p.Origin = authenticatorOrigin(method, u.authExtraMsgpack)
	}
	return p
}

// authProvider returns the user's authprovider.
func (u *User) authProvider() string {
	if u.authProviderName == "" {
		return ProviderStatic
	}
	return u.authProviderName
}

// hasMethod reports whether the user has a credential for the method.
func (u *User) hasMethod(method string) bool {
	switch method {
	case MethodTicket:
		return u.Ticket != ""
	case MethodCRA:
		return u.CRA != nil
	case MethodScram, MethodScramShort:
		return u.Scram != nil
	case MethodCryptosign:
		return len(u.Keys) > 0
	case MethodCertificate:
		return len(u.Certificates) > 0
	}
	return false
}

// Realm holds the authentication settings of one realm. It is immutable.
type Realm struct {
	// baseRealm is the realm whose users and roles this realm inherits, or nil. The maps below hold
	// only this realm's additional entries.
	baseRealm                *Realm
	byListener               map[string]*Realm    // the complete settings of each listener that has its own; see On
	reservedUsers            *reservedCredentials // the configured users whose names no token or authenticator may use
	usersWithWithheldTickets *reservedCredentials // the configured users whose tickets must not reach an authenticator
	withholdsTokens          bool                 // no token may reach an authenticator
	likeCrossbar             bool
	isRealmless              bool // see NewRealmless

	loginRoles      []string // the only roles that may join; nil for all
	allowsAnonymous bool
	anonymousRole   string

	users map[string]*User
	// for each method, the kinds of real users that decoy users imitate
	decoyModels        map[string][]decoyModel
	usersByPublicKey   map[PublicKey]*User
	usersByCertificate map[string]*User
	authenticators     map[string]*Authenticator // the authenticator for each method, keyed by canonicalMethod
	issuers            Issuers                   // the issuers whose tokens are accepted; nil for none
	roles              map[string]bool           // the roles that exist; nil if every role is accepted
	// the roles for decoys (fake users for unknown names): each role that authenticators may assign
	decoyRoleModels []decoyModel

	routerKey ed25519.PrivateKey
	clientCAs ClientCAs
	// the secret from which fake users for unknown names are derived, so that they look real
	decoyKey [sha256.Size]byte
	// saltKey is the key from which SaltFor derives a name's SCRAM salt. A decoy user and a real
	// user of the same name get the same salt, so the salt does not reveal that the user has been
	// added.
	saltKey []byte
}

// RealmConfig specifies which users may join a realm.
type RealmConfig struct {
	Name          string
	Anonymous     bool   // admit unauthenticated clients
	AnonymousRole string // the role of unauthenticated clients; "" for RoleAnonymous
	// AnonymousRoleByListener admits the unauthenticated clients of the named listeners, with these
	// roles.
	AnonymousRoleByListener map[string]string
	Users                   []User // the configured users; NewRealm skips those whose Realms exclude this realm
	// Base, if not nil, is a realm whose users may join this one too. They are shared rather than
	// copied, so they cost nothing per realm. Base must have the same Key and Roles.
	Base *Realm
	// Authenticators handle the clients that are not in Users. Each method may have at most one per
	// listener.
	Authenticators []*Authenticator
	// TokenIssuers are the issuers whose tokens are accepted; nil: none. A ticket is checked as a
	// token before an authenticator is called.
	TokenIssuers Issuers
	// Roles are the roles that exist besides those of Users and AnonymousRole; nil: any role.
	Roles []string
	// LoginRoles are the only roles with which clients may join; nil: all roles.
	LoginRoles []string
	// LikeCrossbar leaves the authid of anonymous clients, and of tickets without one, to the
	// authenticator, and lets an authenticator assign this realm to clients that named none.
	LikeCrossbar bool
	// DecoyAndSaltSecret is the secret from which the challenges for unknown users are derived. It
	// is the same on all nodes of a cluster, so that they send the same parameters.
	DecoyAndSaltSecret []byte
	// RouterKey authenticates the router to cryptosign clients that request it; nil disables that.
	RouterKey ed25519.PrivateKey
	// ClientCAs are the CAs whose client certificates count.
	ClientCAs ClientCAs
}

// NewRealm builds a Realm. It returns an error if two users share a name, key or certificate,
// because one of them could not log in.
func NewRealm(c RealmConfig) (*Realm, error) {
	var inherited *reservedCredentials
	if c.Base != nil {
		inherited = c.Base.reservedUsers
	}
	reserved := newReservedCredentials(inherited)
	for i := range c.Users {
		if u := &c.Users[i]; u.mayJoin(c.Name) {
			reserved.addUser(u)
		}
	}

	r, err := newRealmOnListener(c, "", reserved)
	if err != nil {
		return nil, err
	}

	r.byListener = map[string]*Realm{}
	for _, name := range c.listenerNames() {
		r.byListener[name], err = newRealmOnListener(c, name, reserved)
		if err != nil {
			return nil, err
		}
	}
	return r, nil
}

func (u *User) mayJoin(realm string) bool { return u.Realms == nil || slices.Contains(u.Realms, realm) }

// newRealmOnListener builds the settings for the clients of one listener.
func newRealmOnListener(c RealmConfig, listener string, reserved *reservedCredentials) (*Realm, error) {
	c.Authenticators = slices.DeleteFunc(slices.Clone(c.Authenticators), func(a *Authenticator) bool {
		return !AppliesToListener(a.Listeners, listener)
	})
	if role := c.AnonymousRoleByListener[listener]; role != "" {
		c.Anonymous = true
		c.AnonymousRole = role
	}

	r := &Realm{
		baseRealm:                c.Base.On(listener),
		reservedUsers:            reserved,
		usersWithWithheldTickets: reserved,
		withholdsTokens:          c.TokenIssuers != nil,
		likeCrossbar:             c.LikeCrossbar,
		loginRoles:               c.LoginRoles,
		allowsAnonymous:          c.Anonymous,
		anonymousRole:            c.AnonymousRole,

		authenticators:     map[string]*Authenticator{},
		issuers:            c.TokenIssuers,
		users:              map[string]*User{},
		decoyModels:        map[string][]decoyModel{},
		usersByPublicKey:   map[PublicKey]*User{},
		usersByCertificate: map[string]*User{},

		routerKey: c.RouterKey,
		clientCAs: c.ClientCAs,
		saltKey:   c.DecoyAndSaltSecret,
		decoyKey:  sha256.Sum256(append([]byte("kleeblatt made-up users\x00"), c.DecoyAndSaltSecret...)),
	}

	if r.anonymousRole == "" {
		r.anonymousRole = RoleAnonymous
	}
	r.allowsAnonymous = r.allowsAnonymous && r.AdmitsRole(r.anonymousRole)

	for i := range c.Users {
		u := &c.Users[i]
		if !u.mayJoin(c.Name) || !AppliesToListener(u.Listeners, listener) {
			continue
		}
		if err := r.addUser(u); err != nil {
			return nil, err
		}
	}

	if err := r.addAuthenticatorsAndRoles(&c); err != nil {
		return nil, err
	}

	for method, models := range r.decoyModels {
		r.decoyModels[method] = distinctDecoyModels(models)
	}
	return r, nil
}

// Authenticators returns the realm's distinct authenticators, on all listeners.
func (r *Realm) Authenticators() (out []*Authenticator) {
	for _, settings := range r.allListenerRealms() {
		for _, m := range methodNames {
			if a := settings.authenticators[m]; a != nil && !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// AdmitsRole reports whether clients with the role may join the realm; see RealmConfig.LoginRoles.
func (r *Realm) AdmitsRole(role string) bool {
	return r.loginRoles == nil || slices.Contains(r.loginRoles, role)
}

// addAuthenticatorsAndRoles records the authenticators, and the roles that exist.
func (r *Realm) addAuthenticatorsAndRoles(c *RealmConfig) error {
	for _, a := range c.Authenticators {
		for _, m := range a.Methods {
			if r.hasAuthenticatorFor(m) {
				return fmt.Errorf("auth: two authenticators are configured for %s", m)
			}
			r.authenticators[canonicalMethod(m)] = a
		}
	}

	if c.Roles == nil {
		return nil
	}

	r.roles = map[string]bool{}
	if r.baseRealm != nil && r.loginRoles == nil {
		r.decoyRoleModels = r.baseRealm.decoyRoleModels
	} else {
		for _, role := range c.Roles {
			if !r.AdmitsRole(role) {
				continue
			}
			r.roles[role] = true
			r.decoyRoleModels = append(r.decoyRoleModels, r.newDecoyModel(role, &User{Role: role}))
		}
		r.decoyRoleModels = distinctDecoyModels(r.decoyRoleModels)
	}

	for _, u := range r.users {
		r.roles[u.Role] = true
	}
	if r.allowsAnonymous {
		r.roles[r.anonymousRole] = true
	}
	return nil
}

func (r *Realm) addUser(u *User) error {
	if u.AuthID == "" || u.Role == "" {
		return fmt.Errorf("auth: user %q must have an authid and a role", u.AuthID)
	}
	if len(u.AuthID) > maxHelloFieldBytes {
		return fmt.Errorf("auth: the authid %.20q… is longer than %d bytes", u.AuthID, maxHelloFieldBytes)
	}
	if r.user(u.AuthID) != nil {
		return fmt.Errorf("auth: two users have the authid %q", u.AuthID)
	}

	r.users[u.AuthID] = u
	for _, k := range u.Keys {
		if o := r.userWithKey(k); o != nil {
			return fmt.Errorf("auth: %q and %q have the same cryptosign key", o.AuthID, u.AuthID)
		}
		r.usersByPublicKey[k] = u
	}
	for _, c := range u.Certificates {
		if o := r.userWithCertificate(c); o != nil {
			return fmt.Errorf("auth: %q and %q have the same certificate", o.AuthID, u.AuthID)
		}
		r.usersByCertificate[c] = u
	}

	hasCredential := false
	for _, m := range []string{MethodTicket, MethodCRA, MethodScram, MethodCryptosign, MethodCertificate} {
		if u.hasMethod(m) {
			hasCredential = true
			r.decoyModels[m] = append(r.decoyModels[m], r.newDecoyModel(u.challengeParamsKey(m), u))
		}
	}
	if !hasCredential {
		return fmt.Errorf("auth: user %q has no credentials and cannot log in", u.AuthID)
	}
	return nil
}

// supportsMethod reports whether any client can log in with the method.
func (r *Realm) supportsMethod(method string) bool {
	if r.hasAuthenticatorFor(method) || (method == MethodTicket && r.issuers != nil) {
		return true
	}
	if method == MethodAnonymous {
		return r.allowsAnonymous
	}
	return r.hasUsersWith(canonicalMethod(method))
}

// configuredUser returns the configured user with that authid if it has the method, and otherwise
// nil.
func (r *Realm) configuredUser(authID, method string) *User {
	if u := r.user(authID); u != nil && u.hasMethod(method) {
		return u
	}
	return nil
}

// decoyUserFor returns a decoy: the fake user to challenge for a name that does not exist, or whose
// user lacks the method. A name always gets the same decoy, which imitates a real user who has the
// method. Challenges therefore do not reveal which names exist (CRA-05, SCR-06), and verification
// takes the same time. If dynamicModel is not nil, half of the decoys imitate dynamicModel instead.
func (r *Realm) decoyUserFor(authID, method string, dynamicModel *User) *User {
	models := r.decoyModelsFor(canonicalMethod(method))
	nameHash := binary.BigEndian.Uint64(r.deriveDecoyBytes("model", authID, 8))
	switch {
	case dynamicModel != nil && (nameHash&1 == 0 || len(models) == 0):
		return r.decoyUserFromModel(dynamicModel, authID)
	case len(models) == 0: // no configured user has this method, so there is no user to imitate
		return r.decoyUserFromModel(&User{}, authID)
	}
	return r.decoyUserFromModel(chooseDecoyModel(models, nameHash), authID)
}

// defaultDynamicDecoyModel returns a user for decoys (fake users for unknown names) to imitate. It
// resembles the users of an authenticator that returns only the required fields.
func (r *Realm) defaultDynamicDecoyModel(authID string) *User {
	return &User{
		Role:             r.decoyRole(authID),
		authProviderName: ProviderDynamic,
		CRA:              &CRAKey{},
		Scram:            &ScramKey{KDF: KDFPBKDF2, Salt: make([]byte, scramSaltBytes), Iterations: pbkdf2Iterations},
	}
}

// decoyRole returns a plausible role for a name, because a challenge may contain the role (CRA-01).
func (r *Realm) decoyRole(authID string) string {
	if len(r.decoyRoleModels) == 0 {
		return RoleAnonymous
	}
	return chooseDecoyModel(r.decoyRoleModels, binary.BigEndian.Uint64(r.deriveDecoyBytes("role", authID, 8))).Role
}

// decoyUserFromModel returns a decoy user with the given authid, whose role and key derivation
// parameters are those of model. The result is deterministic.
func (r *Realm) decoyUserFromModel(model *User, authID string) *User {
	u := &User{
		AuthID:           authID,
		Role:             model.Role,
		Ticket:           Secret(r.deriveDecoyBytes("ticket", authID, 32)),
		authProviderName: model.authProviderName,
		isDecoy:          true,
	}

	if k := model.CRA; k != nil {
		u.CRA = &CRAKey{Key: r.deriveDecoyBytes("cra", authID, 32), Iterations: k.Iterations, KeyLen: k.KeyLen}
		if k.Salt != "" {
			u.CRA.Salt = saltWithSameShape(k.Salt, r.deriveDecoyBytes("cra salt", authID, len(k.Salt)))
		}
	}

	if k := model.Scram; k != nil {
		salt := append(SaltFor(r.saltKey, authID), r.deriveDecoyBytes("scram salt", authID, len(k.Salt))...)
		u.Scram = &ScramKey{
			KDF:        k.KDF,
			Salt:       salt[:len(k.Salt)],
			Iterations: k.Iterations,
			Memory:     k.Memory,
			StoredKey:  r.deriveDecoyBytes("stored", authID, 32),
			ServerKey:  r.deriveDecoyBytes("server", authID, 32),
		}
		if k.argon2TextKey != nil {
			argon2TextKey := *u.Scram
			argon2TextKey.KDF = k.argon2TextKey.KDF
			argon2TextKey.Iterations = k.argon2TextKey.Iterations
			argon2TextKey.Memory = k.argon2TextKey.Memory
			u.Scram.argon2TextKey = &argon2TextKey
		}
	}
	return u
}

// deriveDecoyBytes returns n bytes that depend on the realm's key, a purpose and a name.
func (r *Realm) deriveDecoyBytes(purpose, name string, n int) (out []byte) {
	for i := byte(0); len(out) < n; i++ {
		h := hmac.New(sha256.New, r.decoyKey[:])
		h.Write([]byte{i})
		h.Write([]byte(purpose))
		h.Write([]byte{0})
		h.Write([]byte(name))
		out = h.Sum(out)
	}
	return out[:n]
}

// saltWithSameShape converts random bytes to text with the same shape as model. It is hexadecimal
// if model is, and otherwise has letters and digits in the same positions.
func saltWithSameShape(model string, random []byte) string {
	const digits, letters = "0123456789", "abcdef"
	hex := strings.Trim(model, digits+letters) == "" && strings.ContainsAny(model, digits) &&
		strings.ContainsAny(model, letters)
	out := []byte(model)
	for i, c := range out {
		switch {
		case hex:
			out[i] = (digits + letters)[random[i]%16]
		case c >= '0' && c <= '9':
			out[i] = '0' + random[i]%10
		case c >= 'a' && c <= 'z':
			out[i] = 'a' + random[i]%26
		case c >= 'A' && c <= 'Z':
			out[i] = 'A' + random[i]%26
		}
	}
	return string(out)
}
