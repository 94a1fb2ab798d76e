//go:build !slim

package main

// Go uses these root certificates only if the system has none, as in the container image. The command links them, and
// the library does not, because a program can set fallback roots only once.
import _ "golang.org/x/crypto/x509roots/fallback"
