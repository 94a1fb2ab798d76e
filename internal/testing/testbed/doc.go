// Package testbed starts clusters of kleeblatt processes with internal/testing/systems, and waits
// for them. The fault tests and benchmarks of both chaos and cmd/kleeblatt-chaos use it.
package testbed
