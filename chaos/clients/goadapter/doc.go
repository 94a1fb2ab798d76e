// Package goadapter lets the client suite drive the Go client. It speaks the adapter protocol of
// docs/internals/client-suite.md, and uses only the client's public API, except to shorten its
// timers.
package goadapter
