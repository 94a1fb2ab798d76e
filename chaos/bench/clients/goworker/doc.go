// Goworker runs one Go library for the benchmark of the clients. ../measure.py starts it, and
// describes its actions. It is a module of its own, so that kleeblatt does not depend on the peers.
//
// Usage:
//
//	goworker SETTINGS LIBRARY
package main
