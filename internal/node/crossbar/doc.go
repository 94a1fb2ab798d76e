// Package crossbar translates the configuration of a Crossbar node into that of a kleeblatt node.
//
//	config.json, config.yaml ──parse──► values ──translate──► realms, listeners, logins ──render──► node.yaml
//	                                                  └─────► notes
//
// The result never allows a login, or an action on an application's URI, that the original forbids.
// Where an exact translation is impossible, it allows less, and a Note reports that. The behavior
// of Crossbar that this package assumes is that of release 26.10. The differential test in the
// directory differential checks it against a running Crossbar.
//
// kleeblatt init builds a cluster from the result and its list of listeners (cluster.go).
//
// A mistake that stops Crossbar from starting is an error here too if it concerns logins or
// permissions, because any guess could grant too much. Notes and errors never contain secrets.
//
// Package config has the last word on whether a value is valid: Import asks it about addresses,
// origins and certificates, and finally about the whole result. The only files that Import reads
// are those certificates.
package crossbar
