// Package certs generates certificates and tokens for tests and for TLS benchmarks on one machine.
//
// A [Cert] is immutable. The package imports only the standard library.
package certs
