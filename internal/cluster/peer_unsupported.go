package cluster

import (
	"errors"
	"strings"

	"kleeblatt/gossip/swim"
	"kleeblatt/transport/link"
)

const oldReleaseProblem = "it runs release 0.13 or earlier. Upgrade through 0.14, or stop all nodes before you upgrade"

// reportOldRelease reports a member of an unsupported release. A starting node stops, because it
// would otherwise serve clients as a second cluster. A serving node only refuses the link.
func (p *Peer) reportOldRelease(e *swim.Event) {
	c := p.cluster
	isTooOld := (e.Proto != 0 && e.Proto < link.ProtocolMin) || runsRelease013(e)
	if !e.Alive || !isTooOld {
		return
	}

	p.link.ReportProblem(oldReleaseProblem)
	if !c.readiness.isServing {
		c.host.StopWithError(errors.New("cannot link to node " + e.Name + ": " + oldReleaseProblem))
	}
}

// runsRelease013 recognizes release 0.13, which announces the same protocol as 0.14, by the traits
// that it sends for the sake of 0.12. The check is needed only while link.ProtocolMin is 5.
func runsRelease013(e *swim.Event) bool { return strings.HasSuffix(e.Traits, "cdzpvtm") }
