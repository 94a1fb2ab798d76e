//go:build race

package gossip

// underRace reports whether the race detector is enabled. It slows tests tenfold, so large cases
// are scaled down.
const underRace = true
