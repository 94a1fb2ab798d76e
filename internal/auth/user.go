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

// User is a user of the configuration, with its credentials. A zero credential is none.
type User struct {
	AuthID string
	Role   string
	Realms []string // where it may join; nil for everywhere

	Ticket       Secret
	CRA          *CRAKey
	Scram        *ScramKey
	Keys         []PublicKey // cryptosign
	Certificates []string    // SHA-256 of client certificates, hex

	provider string // "" for ProviderStatic
	origin   Origin // of a token's bearer
	claims   Claims
	validFor time.Duration // see Principal
	nobody   bool          // made up
}

// Secret is text that must not be printed: it formats as dots.
type Secret string

// String implements fmt.Stringer for logs and messages.
func (Secret) String() string { return "•••" }

// GoString implements fmt.GoStringer.
func (Secret) GoString() string { return "•••" }

// MarshalText implements encoding.TextMarshaler, so that no encoder writes it.
func (Secret) MarshalText() ([]byte, error) { return []byte("•••"), nil }

func (u *User) mayBe(role string) bool { return role == "" || role == u.Role }

func (u *User) principal(method string) *Principal {
	p := &Principal{AuthID: u.AuthID, AuthRole: u.Role, AuthMethod: method, AuthProvider: u.vouchedBy(), Origin: u.origin}
	p.Claims, p.ValidFor = u.claims, u.validFor
	if u.provider == ProviderDynamic {
		p.Origin = authenticatorOrigin(method)
	}
	return p
}

// vouchedBy is who says that the user exists.
func (u *User) vouchedBy() string {
	if u.provider == "" {
		return ProviderStatic
	}
	return u.provider
}

// has says whether the user can prove itself by the method.
func (u *User) has(method string) bool {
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

// Realm is how one realm lets clients in. It is immutable.
type Realm struct {
	base          *Realm // see RealmConfig.Base; users, models, keys, certificates and roles hold only what this realm adds
	anonymous     bool
	anonymousRole string
	users         map[string]*User
	models        map[string][]model // by method, of those who have it
	keys          map[PublicKey]*User
	certificates  map[string]*User
	dynamic       map[string]*Authenticator // by method, by the specification's name
	tokens        Issuers                   // nil: no token lets anybody in
	roles         map[string]bool           // all there are; nil: any
	given         []model                   // one for each role that authenticators may give
	routerKey     ed25519.PrivateKey
	key           [sha256.Size]byte // made-up users depend on it, so that strangers cannot tell them from real ones
	// for SaltFor: a user who is added later gets the salt that was made up for the name
	saltKey []byte
}

// RealmConfig says which users may join a realm.
type RealmConfig struct {
	Name          string
	Anonymous     bool   // whoever connects is let in,
	AnonymousRole string // in this role; "" for RoleAnonymous
	Users         []User // those that list only other realms are ignored
	// Base, if not nil, is a realm whose users may join this one too. They are shared rather than copied, so they cost
	// nothing per realm. Base must have the same Key and Roles.
	Base *Realm
	// Authenticators are asked about those who are not in Users, for each method at most one.
	Authenticators []*Authenticator
	// Tokens are judged before an authenticator is asked about a ticket; nil: none lets anybody in.
	Tokens Issuers
	// Roles are all there are beside those of Users and AnonymousRole; nil: any role is one.
	Roles []string
	// Key is the secret from which the challenges for unknown users are made. It is the same on all nodes of
	// a cluster, so that they agree on them.
	Key []byte
	// RouterKey proves the router to cryptosign clients that ask for it; nil: it does not.
	RouterKey ed25519.PrivateKey
}

// NewRealm checks a realm's users: names and keys that two of them share are an error, since one of them
// could not get in.
func NewRealm(c RealmConfig) (*Realm, error) {
	r := &Realm{
		base: c.Base, anonymous: c.Anonymous, anonymousRole: c.AnonymousRole,
		dynamic: map[string]*Authenticator{}, tokens: c.Tokens,
		users: map[string]*User{}, models: map[string][]model{}, keys: map[PublicKey]*User{}, certificates: map[string]*User{},
		routerKey: c.RouterKey, saltKey: c.Key,
		key: sha256.Sum256(append([]byte("kleeblatt made-up users\x00"), c.Key...)),
	}
	if r.anonymousRole == "" {
		r.anonymousRole = RoleAnonymous
	}
	for i := range c.Users {
		u := &c.Users[i]
		if u.Realms != nil && !slices.Contains(u.Realms, c.Name) {
			continue
		}
		if err := r.add(u); err != nil {
			return nil, err
		}
	}
	if err := r.addDynamic(&c); err != nil {
		return nil, err
	}
	for method, models := range r.models {
		r.models[method] = distinct(models)
	}
	return r, nil
}

// Authenticators are those who are asked, each once.
func (r *Realm) Authenticators() (out []*Authenticator) {
	for _, m := range []string{MethodAnonymous, MethodTicket, MethodCRA, MethodScram, MethodCryptosign, MethodCertificate} {
		if a := r.dynamic[m]; a != nil && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// addDynamic notes who is asked, and which roles there are.
func (r *Realm) addDynamic(c *RealmConfig) error {
	for _, a := range c.Authenticators {
		for _, m := range a.Methods {
			if r.asks(m) {
				return fmt.Errorf("auth: two authenticators are configured for %s", m)
			}
			r.dynamic[canonical(m)] = a
		}
	}
	if c.Roles == nil {
		return nil
	}
	r.roles = map[string]bool{}
	if r.base != nil {
		r.given = r.base.given
	} else {
		for _, role := range c.Roles {
			r.roles[role] = true
			r.given = append(r.given, r.modelOf(role, &User{Role: role}))
		}
		r.given = distinct(r.given)
	}
	for _, u := range r.users {
		r.roles[u.Role] = true
	}
	if r.anonymous {
		r.roles[r.anonymousRole] = true
	}
	return nil
}

func (r *Realm) add(u *User) error {
	if u.AuthID == "" || u.Role == "" {
		return fmt.Errorf("auth: user %q must have an authid and a role", u.AuthID)
	}
	if len(u.AuthID) > textMax {
		return fmt.Errorf("auth: the authid %.20q… is longer than %d bytes", u.AuthID, textMax)
	}
	if r.user(u.AuthID) != nil {
		return fmt.Errorf("auth: two users have the authid %q", u.AuthID)
	}
	r.users[u.AuthID] = u
	for _, k := range u.Keys {
		if o := r.userWithKey(k); o != nil {
			return fmt.Errorf("auth: %q and %q have the same cryptosign key", o.AuthID, u.AuthID)
		}
		r.keys[k] = u
	}
	for _, c := range u.Certificates {
		if o := r.userWithCertificate(c); o != nil {
			return fmt.Errorf("auth: %q and %q have the same certificate", o.AuthID, u.AuthID)
		}
		r.certificates[c] = u
	}
	any := false
	for _, m := range []string{MethodTicket, MethodCRA, MethodScram, MethodCryptosign, MethodCertificate} {
		if u.has(m) {
			any = true
			r.models[m] = append(r.models[m], r.modelOf(u.kind(m), u))
		}
	}
	if !any {
		return fmt.Errorf("auth: user %q has no credentials and cannot log in", u.AuthID)
	}
	return nil
}

// speaks says whether anybody can get in by the method.
func (r *Realm) speaks(method string) bool {
	if r.asks(method) || method == MethodTicket && r.tokens != nil {
		return true
	}
	if method == MethodAnonymous {
		return r.anonymous
	}
	return r.hasUsersWith(canonical(method))
}

// static is the user of the configuration who has the method, nil if there is none.
func (r *Realm) static(authID, method string) *User {
	if u := r.user(authID); u != nil && u.has(method) {
		return u
	}
	return nil
}

// madeUp is the user who is challenged for a name that does not exist, or whose user does not have the
// method. It is always the same for a name, and its model is a user who has the method. So challenges do not
// tell which names exist (CRA-05, SCR-06), and answers cost the same. If authenticators vouch for users, a
// made-up user is as often like one of theirs.
func (r *Realm) madeUp(authID, method string, vouched *User) *User {
	models, which := r.modelsOf(canonical(method)), binary.BigEndian.Uint64(r.derive("model", authID, 8))
	switch {
	case vouched != nil && (which&1 == 0 || len(models) == 0):
		return r.after(vouched, authID)
	case len(models) == 0: // tickets may be all an authenticator's
		return r.after(&User{}, authID)
	}
	return r.after(choose(models, which), authID)
}

// usuallyVouched is a model of users of whom an authenticator tells only what it has to.
func (r *Realm) usuallyVouched(authID string) *User {
	return &User{
		Role: r.someRole(authID), provider: ProviderDynamic, CRA: &CRAKey{},
		Scram: &ScramKey{KDF: KDFPBKDF2, Salt: make([]byte, scramSaltBytes), Iterations: pbkdf2Iterations},
	}
}

// someRole is a role that a name could have: a challenge may tell it (CRA-01).
func (r *Realm) someRole(authID string) string {
	if len(r.given) == 0 {
		return RoleAnonymous
	}
	return choose(r.given, binary.BigEndian.Uint64(r.derive("role", authID, 8))).Role
}

// after makes up a user after a model, always the same.
func (r *Realm) after(model *User, authID string) *User {
	u := &User{AuthID: authID, Role: model.Role, Ticket: Secret(r.derive("ticket", authID, 32)), provider: model.provider, nobody: true}
	if k := model.CRA; k != nil {
		u.CRA = &CRAKey{Key: r.derive("cra", authID, 32), Iterations: k.Iterations, KeyLen: k.KeyLen}
		if k.Salt != "" {
			u.CRA.Salt = saltLike(k.Salt, r.derive("cra salt", authID, len(k.Salt)))
		}
	}
	if k := model.Scram; k != nil {
		salt := append(SaltFor(r.saltKey, authID), r.derive("scram salt", authID, len(k.Salt))...)
		u.Scram = &ScramKey{
			KDF: k.KDF, Salt: salt[:len(k.Salt)], Iterations: k.Iterations, Memory: k.Memory,
			StoredKey: r.derive("stored", authID, 32), ServerKey: r.derive("server", authID, 32),
		}
		if k.text != nil {
			text := *u.Scram
			text.KDF, text.Iterations, text.Memory = k.text.KDF, k.text.Iterations, k.text.Memory
			u.Scram.text = &text
		}
	}
	return u
}

// derive is n bytes that depend on the realm's key, a purpose and a name.
func (r *Realm) derive(purpose, name string, n int) (out []byte) {
	for i := byte(0); len(out) < n; i++ {
		h := hmac.New(sha256.New, r.key[:])
		h.Write([]byte{i})
		h.Write([]byte(purpose))
		h.Write([]byte{0})
		h.Write([]byte(name))
		out = h.Sum(out)
	}
	return out[:n]
}

// saltLike makes text of random bytes that looks like a model: hexadecimal if it is, or letters where it has
// letters, digits where it has digits.
func saltLike(model string, random []byte) string {
	const digits, letters = "0123456789", "abcdef"
	hex := strings.Trim(model, digits+letters) == "" && strings.ContainsAny(model, digits) && strings.ContainsAny(model, letters)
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
