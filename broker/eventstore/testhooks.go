package eventstore

import "slices"

// This file exports what the tests in internal/cluster/integration/store need. The node does not
// use it.

// Replicas returns the names of the nodes that hold copies of this node's buffers.
func (r *Roster) Replicas() (names []string) {
	for _, m := range r.nodeRecords {
		if slices.Contains(r.localNodeRecord().Replicas, m.ID) {
			names = append(names, m.Name)
		}
	}
	return names
}
