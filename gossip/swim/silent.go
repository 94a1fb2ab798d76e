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
	n.silent, n.away = silent, missing
	n.mu.Unlock()
}

// SilentSeeds returns the seed addresses at which no node has responded. It returns nil until
// EvJoined has been reported. For seeds that do not resolve to an address, see
// [Swim.UnusableSeeds].
func (n *Swim) SilentSeeds() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.toldJoined {
		return nil
	}
	return n.silent
}

// UnusableSeeds maps each seed that failed in the latest attempt to the reason: a missing or
// invalid seed file, or a name that does not resolve.
func (n *Swim) UnusableSeeds() map[string]string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.unusable)
}
