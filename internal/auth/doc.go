// Package auth authenticates clients and authorizes their actions.
//
// A Principal is the identity of a session, from WELCOME until the session ends. It is immutable.
// Links between nodes always include it, but other clients see it only if it is disclosed. It is
// the result of HELLO:
//
//	HELLO ──► method ──► Principal ──► session ──► WELCOME.Details (HND-13, AUT-08)
//	                         └────────► authorization, filters by authid and authrole, meta events
//
// A [Realm] holds its [User]s and their credentials. HELLO begins an [Exchange], which waits for
// AUTHENTICATE:
//
//	HELLO ─▶ Realm.Begin ─┬─▶ Principal                       anonymous, certificate
//	                      ├─▶ Exchange ─▶ CHALLENGE           ticket, wampcra, scram, cryptosign
//	                      │      ▲ AUTHENTICATE ─▶ Exchange.Answer ─▶ Principal or Refusal
//	                      └─▶ Refusal ─▶ ABORT
//
// An unknown name is challenged as a decoy user, whose parameters are stable and resemble those of
// a real user. Its refusal takes the same time and has the same text as that of a wrong password.
// [Credentials] implements the client side of each method.
//
// A user may also have an old password or ticket. The client does not say which one it has, so it
// gets one challenge, and its response is verified against both. The session's [SecretID] shows
// later whether it has used the old one, even if that was the only one at the time.
//
// [Rules] specify which actions a role may perform on which URIs. They are evaluated for every
// action of a session whose role has rules. A rule may be a template, whose placeholders take the
// values of a [Subject]: its authid, its realm, and the [Claims] from its token or authenticator.
//
// If the configuration names an [Authenticator], the router calls it for each client, and the login
// waits for the response. The methods are the same. The response applies only to users who are not
// in the configuration. A role may name an authorizer for actions that its rules do not cover.
//
// The settings of a realm may differ by listener ([Realm.On]). Clients that omit their realm use
// [NewRealmless].
//
// If a realm has [Issuers], a ticket may be a JSON Web Token, which identifies its user. A
// [Verifier] checks the tokens of one issuer. [Realm.Renew] verifies the next token of an open
// session. A slim build can neither verify tokens nor parse their keys.
//
// The caller provides randomness and time, and the package starts no goroutines. Only [Throttle]
// uses a lock. Within this module, the package imports only internal/wamp.
package auth
