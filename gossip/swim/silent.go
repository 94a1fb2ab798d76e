package swim

import "maps"

// noteSilent keeps the seeds at which no node is, for SilentSeeds. missing are the nodes that are away.
func (n *Swim) noteSilent(missing []target) {
	var silent []string
	for _, t := range missing {
		if t.seed && t.name == "" && !t.alive { // what becomes of a node that was met is told by its name
			silent = append(silent, t.addr.String())
		}
	}
	n.mu.Lock()
	n.silent = silent
	n.mu.Unlock()
}

// SilentSeeds are the addresses of seeds at which no node has answered, once this node has joined. Seeds
// without an address are in UnusableSeeds.
func (n *Swim) SilentSeeds() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.toldJoined {
		return nil
	}
	return n.silent
}

// UnusableSeeds maps each seed that failed at the last attempt to the reason: a seed file is missing or invalid,
// or a name does not resolve.
func (n *Swim) UnusableSeeds() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.unusable)
}
