package cluster

import (
	"errors"

	"kleeblatt/gossip/swim"
	"kleeblatt/transport/link"
)

// stopBesideOldRelease stops a starting node that has found a member of an unsupported release,
// because it would otherwise serve clients as a second cluster. A serving node only refuses the link.
func (c *Cluster) stopBesideOldRelease(e *swim.Event) {
	isTooOld := e.Proto != 0 && e.Proto < link.ProtocolMin
	if e.Alive && isTooOld && !c.readiness.isServing {
		c.host.StopWithError(errors.New("cannot link to node " + e.Name +
			": it runs release 0.12 or earlier. Upgrade through 0.13, or stop all nodes before you upgrade"))
	}
}
