//go:build race

package crdt

// underRace makes large tests smaller, because the race detector is about ten times slower.
const underRace = true
