package cluster

import (
	"errors"
	"strings"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster/mesh"
	"kleeblatt/transport/link"
)

// This file is needed only while link.ProtocolMin is 4.

// previousReleaseTraits are the features that release 0.12 looks for in a node's traits. Without
// them, it would send requests that no longer exist.
const previousReleaseTraits = "cdzpvtm"

// isTooOld reports whether a member runs release 0.10 or earlier, which lacks the trait t. The two
// releases after it have the same tags and handshake.
func isTooOld(e *swim.Event) bool {
	flags := e.Traits[strings.LastIndexByte(e.Traits, '.')+1:]
	return e.Proto != 0 && e.Proto < link.ProtocolMax && !strings.Contains(flags, "t")
}

// stopBesideOldRelease stops a starting node that has found such a member, because it would
// otherwise serve clients as a second cluster. A serving node only refuses the link.
func (c *Cluster) stopBesideOldRelease(e *swim.Event) {
	if e.Alive && isTooOld(e) && !c.readiness.isServing {
		c.host.StopWithError(errors.New("cannot link to node " + e.Name + ": " + mesh.MsgOldRelease))
	}
}
