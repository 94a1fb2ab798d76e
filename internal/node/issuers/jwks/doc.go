// Package jwks fetches the public keys of a token issuer, and keeps them current.
//
//	configuration ──▶ discovery document ──▶ jwks_uri ──┐
//	configuration ──────────────────────────▶ key URL ──┴─▶ Source ──▶ keys, and a copy in the data directory
//
// A [Source] fetches on its own goroutine: periodically, and when [Source.RequestRefresh] reports a
// token that no key verifies. Those requests are rate-limited, and they pass no data, so a token
// has no influence on what is fetched. A failed fetch leaves the previous keys in place, while a
// well-formed key set without a signing key withdraws them.
//
// Every URL must pass [CheckURL]. Redirects must stay on the same scheme, host and port. A
// discovery document must name the configured issuer, and cannot lead from HTTPS to HTTP. Responses
// are limited in size and time.
//
// A slim build has only CheckURL.
package jwks
