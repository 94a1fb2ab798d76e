//go:build !slim && (!linux || portable)

package main

import "io"

// isFilledPipe cannot check a pipe without reading from it on this system.
func isFilledPipe(io.Reader) bool { return false }
