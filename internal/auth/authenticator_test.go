package auth

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

// realmWithAuthenticator returns a realm whose authenticator handles every method.
func realmWithAuthenticator(t *testing.T) *Realm {
	return realm(t, func(c *RealmConfig) {
		c.Roles = []string{"guest", "operator"}
		c.Authenticators = []*Authenticator{
			{Procedure: "com.who", Methods: []string{MethodTicket, MethodCRA, MethodScram, MethodCryptosign}},
		}
	})
}

// try logs in with a wrong proof, and returns the steps taken and the outcome. says responds to
// each auth callout.
func try(t *testing.T, r *Realm, a *Attempt, respond func(q *Callout) Outcome) (steps string, last Outcome) {
	t.Helper()
	o := r.Begin(a, seededRand())
	for range 4 {
		switch {
		case o.Callout != nil:
			steps += "asked about by " + o.Callout.Method + ", "
			o = respond(o.Callout)
		case o.Exchange != nil:
			steps += "challenged, "
			o = o.Exchange.Answer("wrong", &Extra{})
		default:
			return steps, o
		}
	}
	t.Fatalf("%s and no end", steps)
	return
}

// With an authenticator, neither the callouts nor the final error reveal whether a user exists,
// even while the authenticator is unavailable.
func TestCalloutsDoNotRevealUsers(t *testing.T) {
	r := realmWithAuthenticator(t)
	for _, method := range []string{MethodTicket, MethodCRA, MethodScram, MethodScramShort, MethodCryptosign} {
		for what, respond := range map[string]func(q *Callout) Outcome{
			"knows nobody": func(q *Callout) Outcome { return q.Answered(nil) }, "is away": (*Callout).Failed,
		} {
			var known string
			for _, name := range []string{"joe", "nobody"} {
				a := attempt(name, method)
				a.Extra.Nonce, a.Extra.PubKey = "abc", fmt.Sprintf("%064x", 7)
				if name == "joe" {
					a.Extra.PubKey = fmt.Sprintf("%x", joeKey.Public())
				}
				steps, o := try(t, r, a, respond)
				steps += fmt.Sprintf("%+v", *o.Refusal)
				if known == "" {
					known = steps
				} else if steps != known {
					t.Errorf("%s, authenticator %s: the known user is %s, but an unknown user is %s",
						method, what, known, steps)
				}
			}
		}
	}
}

// A configured user can log in regardless of the authenticator's response or availability.
func TestConfiguredUsersOverrideAuthenticator(t *testing.T) {
	r := realmWithAuthenticator(t)
	for _, respond := range []func(q *Callout) Outcome{
		(*Callout).Failed, func(q *Callout) Outcome { return q.Answered(nil) }, func(q *Callout) Outcome {
			return q.Answered(&UserInfo{Role: "operator", Secret: "other"})
		},
	} {
		x := challenged(t, respond(r.Begin(attempt("joe", MethodCRA), seededRand()).Callout), MethodCRA)
		admitted(t, x.Answer(sign("secret2", x.Challenge.Challenge), &Extra{}), "joe", "backend", MethodCRA)
		x = challenged(t, r.Begin(attempt("joe", MethodTicket), seededRand()), MethodTicket)
		admitted(t, x.Answer("ticket1", &Extra{}), "joe", "backend", MethodTicket)
		x = challenged(t, r.Begin(attempt("joe", MethodTicket), seededRand()), MethodTicket)
		if o := respond(x.Answer("ticket2", &Extra{}).Callout); o.Refusal == nil {
			t.Errorf("an authenticator lets joe in: %+v", o)
		}
	}
	a := attempt("joe", MethodTicket)
	a.AuthRole = "operator"
	if q := challenged(t, r.Begin(a, seededRand()), MethodTicket).Answer("ticket1", &Extra{}).Callout; q == nil ||
		q.Ticket != "" {
		t.Errorf("the authenticator is shown a ticket of the configuration: %+v", q)
	}
}

// Decoy challenges for unknown names resemble those of both configured users and the
// authenticator's users.
func TestDecoysResembleAuthenticatorUsers(t *testing.T) {
	r := realmWithAuthenticator(t)
	type appearance struct{ Provider, Role, Salted string }
	of := func(name string, v *UserInfo) appearance {
		o := r.Begin(attempt(name, MethodCRA), seededRand()).Callout.Answered(v)
		x := challenged(t, o, MethodCRA)
		var c struct{ AuthProvider, AuthRole string }
		if err := json.Unmarshal([]byte(x.Challenge.Challenge), &c); err != nil {
			t.Fatal(err)
		}
		refused(t, x.Answer(sign("", x.Challenge.Challenge), &Extra{}), wamp.ErrAuthenticationDenied)
		return appearance{c.AuthProvider, c.AuthRole, fmt.Sprint(x.Challenge.Salt != "", x.Challenge.Iterations)}
	}
	for _, parameters := range []*UserInfo{nil, {Salt: "abc", Iterations: 77}} {
		seen := map[appearance]bool{}
		for i := range 200 {
			name := fmt.Sprint("nobody", i)
			first := of(name, parameters)
			if again := of(name, parameters); again != first {
				t.Errorf("%s is challenged by %+v, then by %+v", name, first, again)
			}
			seen[first] = true
		}
		vouched := UserInfo{Role: "guest", Secret: "x"}
		if parameters != nil {
			vouched.Salt = parameters.Salt
			vouched.Iterations = parameters.Iterations
		}
		for subject, l := range map[string]appearance{
			"joe":     of("joe", nil),
			"ann":     of("ann", nil),
			"a guest": of("zoe", &vouched),
		} {
			if !seen[l] {
				t.Errorf("%s gets the challenge %+v, which no decoy resembles: %v", subject, l, seen)
			}
		}
	}
}

// An authenticator cannot admit a client under a configured name, whether the client requested the
// name or the authenticator assigned it. It never receives a ticket sent with such a name, because
// that may be the user's secret for another method.
func TestAuthenticatorCannotClaimConfiguredNames(t *testing.T) {
	r := realm(t, func(c *RealmConfig) {
		c.Users = append(c.Users, User{AuthID: "tom", Role: "backend", Ticket: "ticket4"})
		c.Authenticators = []*Authenticator{{
			Procedure: "com.who", Methods: []string{
				MethodAnonymous, MethodTicket, MethodCRA, MethodScram, MethodCryptosign, MethodCertificate,
			},
		}}
	})
	scram, err := NewScramKey(KDFPBKDF2, "theirs", []byte("0123456789abcdef"), 4096, 0)
	if err != nil {
		t.Fatal(err)
	}
	// join runs a login that requests the name asked, while the authenticator assigns authID. It
	// reports whether the client is admitted.
	join := func(method, asked, authID string) bool {
		p := Credentials{Method: method, AuthID: asked, Secret: "theirs"}
		if method == MethodCryptosign {
			p.Secret = Secret(fmt.Sprintf("%064x", 7))
		}
		a := attempt(asked, method)
		if method == MethodCertificate {
			a.Certificate = "theirs"
		} else if method != MethodAnonymous {
			a.Extra, err = p.HelloExtra(seededRand())
			if err != nil {
				t.Fatal(err)
			}
		}
		vouched := &UserInfo{AuthID: authID, Role: "guest"}
		switch method {
		case MethodCRA:
			vouched.Secret = "theirs"
		case MethodScram:
			vouched.Salt = base64.StdEncoding.EncodeToString(scram.Salt)
			vouched.Iterations = uint64(scram.Iterations)
			vouched.StoredKey, vouched.ServerKey = fmt.Sprintf("%x", scram.StoredKey),
				fmt.Sprintf("%x", scram.ServerKey)
		}
		o := r.Begin(a, seededRand())
		for o.Refusal == nil && o.Principal == nil {
			if q := o.Callout; q != nil {
				if q.Ticket != "" && authID != "zoe" {
					t.Errorf("the authenticator received the ticket of %s", authID)
				}
				o = q.Answered(vouched)
				continue
			}
			answer, err := p.Respond(&a.Extra, &o.Exchange.Challenge)
			if err != nil {
				t.Fatal(err)
			}
			o = o.Exchange.Answer(answer.Signature, &answer.Extra)
		}
		return o.Principal != nil
	}
	for _, c := range []struct{ method, taken string }{
		{MethodAnonymous, "ann"}, {MethodCertificate, "ann"}, {MethodCryptosign, "ann"}, {MethodTicket, "ann"},
		{MethodCRA, "tom"}, {MethodScram, "tom"},
	} {
		for _, names := range []bool{true, false} { // whether the client or the authenticator supplies the name
			if (!names && (c.method == MethodTicket || c.method == MethodCRA || c.method == MethodScram)) ||
				(names && c.method == MethodAnonymous) {
				continue
			}
			for _, authID := range []string{"zoe", c.taken} {
				asked := ""
				if names {
					asked = authID
				}
				if in := join(c.method, asked, authID); in != (authID == "zoe") {
					t.Errorf("%s, requested name %q: admitted as %s: %v", c.method, asked, authID, in)
				}
			}
		}
	}
}

// After an invalid authenticator response, a wrong proof fails with the same error for configured
// and unknown users.
func TestInvalidAuthenticatorResponseRevealsNothing(t *testing.T) {
	r := realmWithAuthenticator(t)
	for _, method := range []string{MethodCRA, MethodScram} {
		for what, v := range map[string]*UserInfo{
			"only a role":  {Role: "guest"},
			"only a salt":  {Salt: "?"},
			"another name": {AuthID: "other", Role: "guest", Secret: "x"},
		} {
			responses := map[string]string{}
			for _, name := range []string{"joe", "nobody"} {
				a := attempt(name, method)
				a.Extra.Nonce = "abc"
				steps, o := try(t, r, a, func(q *Callout) Outcome { return q.Answered(v) })
				responses[name] = fmt.Sprintf("%s%+v", steps, *o.Refusal)
			}
			if responses["joe"] != responses["nobody"] {
				t.Errorf("%s, authenticator returns %s: the outcomes differ: %q", method, what, responses)
			}
		}
	}
}

// An authenticator's authid must be the client's, or fit the limit of HELLO, because a longer one
// could not be revoked.
func TestAuthIDOfAuthenticatorIsChecked(t *testing.T) {
	r := realm(t, func(c *RealmConfig) {
		c.Roles = []string{"guest"}
		c.LikeCrossbar = true
		c.Authenticators = []*Authenticator{{Procedure: "com.who", Methods: []string{MethodTicket}}}
	})
	for _, x := range []struct{ sent, returned, wantReason string }{
		{"", strings.Repeat("x", 512), ""},
		{"", strings.Repeat("x", 513), "has 513 bytes"},
		{"", "", "the client sent none"},
		{"Eve", "eve", "differs from the one that the client sent"},
	} {
		q := challenged(t, r.Begin(attempt(x.sent, MethodTicket), seededRand()), MethodTicket).Answer("an API key",
			&Extra{}).Callout
		isAdmitted := q.Answered(&UserInfo{Role: "guest", AuthID: x.returned}).Principal != nil
		if isAdmitted != (x.wantReason == "") || !strings.Contains(q.UnusableReason, x.wantReason) {
			t.Errorf("sent %q, returned %.10q: admitted is %v with the reason %q, want the reason %q",
				x.sent, x.returned, isAdmitted, q.UnusableReason, x.wantReason)
		}
	}
}
