package systems

import (
	"fmt"
)

// openLines starts a proxy in front of each node that delays traffic in both
// directions, to simulate distant nodes. Each proxy is a separate process, so
// that its cost is not attributed to the node.
func (c *Cluster) openLines() error {
	s := c.System
	if len(s.Line) == 0 {
		return fmt.Errorf("%s cannot be run with a delay: its file has no \"line\" command", s.Name)
	}
	for i, p := range c.places {
		line, err := c.startChild(i, fill(s.Line, s.words(i, len(c.places), p)), func() {})
		if err != nil {
			return fmt.Errorf("starting the delay proxy for node %d of %s: %w", i, s.Name, err)
		}
		c.lines = append(c.lines, line)
	}
	return nil
}

// closeLines kills the delay proxies. It is called after the nodes have
// stopped.
func (c *Cluster) closeLines() {
	for _, line := range c.lines {
		line.WaitOrKill(0)
	}
}
