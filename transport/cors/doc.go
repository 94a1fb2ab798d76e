// Package cors decides which web pages may use a node, and sets the CORS response headers (RFC 6454
// on origins, the Fetch standard on CORS).
//
// This package is not a public API, so its names can change in any release.
//
//	Origin, Host, proxy headers, the listener's port ─▶ Page.Check ─▶ nil, or a Refusal that suggests an allowed_origins entry
//
// Page.Check documents the rule and its reasons. allowed.go parses the entries of allowed_origins.
//
// The types are immutable and safe for concurrent use. The package imports no other package of this
// module.
package cors
