// Package mutants tests the simulator with known bugs. It is not a public API.
//
// Plant runs a mutation test: it runs the simulator with one mutant (a deliberate bug) at a time
// (plant_source.go). A mutant is killed if a run reports a violation, panics or does not end, while
// the unchanged source passes the same run. Otherwise the mutant survives. For some mutants, a
// named test replaces the simulator (plant_named.go).
package mutants
