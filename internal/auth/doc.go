// Package auth decides who a session is, and what it may do.
//
// A Principal is the identity that a session has from WELCOME to its end. It is immutable, links between
// routers always carry it, and others see it only if it is disclosed. It is the answer to HELLO:
//
//	HELLO ──► method ──► Principal ──► session ──► WELCOME.Details (HND-13, AUT-08)
//	                         └────────► authorization, filters by authid and authrole, meta events
//
// A [Realm] knows its [User]s and by which methods each may prove itself. HELLO begins an [Exchange], which
// waits for AUTHENTICATE:
//
//	HELLO ─▶ Realm.Begin ─┬─▶ Principal                       anonymous, certificate
//	                      ├─▶ Exchange ─▶ CHALLENGE           ticket, wampcra, scram, cryptosign
//	                      │      ▲ AUTHENTICATE ─▶ Exchange.Answer ─▶ Principal or Refusal
//	                      └─▶ Refusal ─▶ ABORT
//
// A name that does not exist gets the same challenge each time, like a name that does, and is denied at the
// same price and in the same words. [Proof] is the client's half of each method.
//
// [Rules] say what a role may do with which URIs. They are asked for every action of a session whose role has
// any. A rule may be a template, whose placeholders stand for the values of a [Subject]: its authid, its realm, and the
// [Claims] that it has from a token or an authenticator.
//
// If the configuration names an [Authenticator], the router asks it about each client, and the exchange waits
// for its answer. The methods are the same. The answer counts for users who are not in the configuration. A
// role may name an Authorizer for actions that its rules do not name.
//
// Where there are [Tokens], a ticket may be a JSON Web Token, which names its bearer itself. A realm may have
// several [Issuers]. [Realm.Renew] verifies the next token of an open session.
// A slim build can neither verify tokens nor parse their keys.
//
// The package is pure: its caller passes chance and time in, and there is no goroutine or lock. Of our
// packages it imports only internal/wamp.
package auth
