// Package raw defines the format of a scenario's results. Each run has one JSON
// Lines file, which is written during the run and never modified.
//
// This package is not a public API, so its names can change in any release.
//
//	header                        system, nodes, seed, commit, versions, offered load, machine and units
//	attempt, fault, sample, …     observations as they occurred; t is in seconds since the load began
//	figure, point                 derived results: the values of tables and the points of curves
//	end                           marks the run as finished, or gives the reason why it is void
//
// A file without an end line belongs to an interrupted run. A run in which some
// client did not report is void, and its figures are not used. Everything in a
// report comes from the rows of these files. They may be stored compressed
// (.gz).
//
// The package imports only the standard library. A [Writer] is safe for
// concurrent use.
package raw
