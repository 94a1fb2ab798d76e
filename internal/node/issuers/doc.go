// Package issuers holds the current keys of the JSON Web Token issuers in a node's configuration.
//
//	secrets, key files ───┬─▶ issuer ──▶ auth.Verifier ──▶ the issuer's realms
//	internal/node/issuers/jwks (URLs) ─┘
//
// Each configuration has its own [Set], and [ActiveSet] holds the active one. An issuer verifies
// tokens only with its own keys, regardless of the token's key ID (kid). The event loops read the
// keys from atomic pointers, so they never wait for a file or the network.
//
// A slim build does not link this package.
package issuers
