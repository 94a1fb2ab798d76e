package netlab

import "io"

// Config configures a run.
type Config struct {
	Bin   string    // the statically linked kleeblatt binary
	Cuts  int       // the number of faults
	Seed  uint64    // seeds the plan
	Only  []Kind    // the fault kinds to use; nil means all
	Nodes int       // NodesMin to NodesMax
	Lines io.Writer // receives one line per fault
	Logs  string    // directory for the nodes' logs; "" keeps them only after a failure
}

const (
	// NodesMin is the smallest cluster in which two nodes stay connected while a
	// third is isolated.
	NodesMin = 3
	// NodesMax is the largest cluster that a two-CPU machine can run alongside
	// the clients.
	NodesMax = 16
)
