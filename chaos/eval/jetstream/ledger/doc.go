// Package ledger records the publications and deliveries of a run, and audits
// them. It does not know which system it observes, so one set of rules applies
// to kleeblatt and to JetStream.
//
// All times are offsets from the start of the run, on one clock.
package ledger
