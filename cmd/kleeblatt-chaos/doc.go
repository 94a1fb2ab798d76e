// Kleeblatt-chaos runs the fault tests, simulations, benchmarks and evaluation of kleeblatt. It is
// a separate binary so that no package under chaos is linked into the product.
//
//	arguments ─▶ command ─▶ a package under chaos ─▶ report
//
// It has no state. Each command parses its flags and calls one of those packages. See
// docs/internals/testing.md for usage.
package main
