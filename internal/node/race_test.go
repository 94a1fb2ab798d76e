//go:build race

package node

// raced reports whether the race detector is enabled.
const raced = true
