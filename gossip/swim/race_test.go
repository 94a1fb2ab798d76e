//go:build race

package swim

// raced reports whether the race detector is enabled. Tests then use smaller workloads.
const raced = true
