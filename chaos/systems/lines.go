package systems

import (
	"fmt"
	"os/exec"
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
		words := fill(s.Line, s.words(i, len(c.places), p))
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir, c.nodes[i].log, c.nodes[i].log
		cmd.SysProcAttr = ownGroup()
		if err := c.net.Start(i, cmd); err != nil {
			return fmt.Errorf("starting the delay proxy for node %d of %s: %w", i, s.Name, err)
		}
		c.lines = append(c.lines, cmd)
	}
	return nil
}

// closeLines kills the delay proxies. It is called after the nodes have
// stopped.
func (c *Cluster) closeLines() {
	for _, cmd := range c.lines {
		cmd.Process.Kill()
		cmd.Wait()
	}
}
