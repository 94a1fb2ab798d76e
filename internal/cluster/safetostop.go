package cluster

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/router/wire"
)

// safeToStopTimeout is how long a peer may take to verify its copies.
const safeToStopTimeout = 8 * time.Second

// CheckSafeToStop calls done with the reason why no node should be stopped now. The reason is "" if no node is absent, and all
// earlier events have the copies that the topology allows.
func (c *Cluster) CheckSafeToStop(done func(reason string)) {
	view := c.roll().ViewHash()
	if reason := c.membershipProblem(view); reason != "" {
		done(reason)
		return
	}
	var reasons []string
	add := func(node, reason string) {
		if reason != "" {
			reasons = append(reasons, "on node "+node+": "+reason)
		}
	}
	join := machine.NewCompletionGroup(func() {
		if len(reasons) == 0 {
			done(c.membershipProblem(view))
			return
		}
		slices.Sort(reasons)
		done(strings.Join(reasons, "; "))
	})
	join.Add()
	c.checkLocalCopies(view, func(reason string) {
		add(c.config.Name, reason)
		join.Done()
	})
	request := peer.Request{Kind: wire.RequestSafeToStop, Body: binary.BigEndian.AppendUint64(nil, view), To: peer.SelectAll, Timeout: safeToStopTimeout}
	request.GatherByName(c, func(name string, response []byte, err error) {
		if err == nil {
			add(name, string(response))
		} else {
			reasons = append(reasons, "node "+name+" does not respond")
		}
	}, join.Done)
}

func (c *Cluster) serveSafeToStop(_ string, body []byte, respond func([]byte, bool)) {
	if len(body) < 8 {
		respond(nil, false)
		return
	}
	c.checkLocalCopies(binary.BigEndian.Uint64(body), func(reason string) { respond([]byte(reason), true) })
}

// checkLocalCopies is this node's part of CheckSafeToStop. view is the hash of the view of the node that runs the check.
func (c *Cluster) checkLocalCopies(view uint64, done func(reason string)) {
	if reason := c.membershipProblem(view); reason != "" {
		done(reason)
		return
	}
	c.topicHistories.SetPolicy(c.realms.Policy())
	c.updateTopicReplicas()
	c.topicHistories.VerifyCopies(func(reason string) {
		switch {
		case reason != "":
			done(reason)
		case c.histories.replicas.IsCatchingUp():
			done("histories are still being fetched")
		case c.roll().IsSettling():
			done("not all nodes have confirmed their copies since the last change of the cluster")
		default:
			done(c.membershipProblem(view))
		}
	})
}

// membershipProblem returns why the cluster does not consist of exactly the serving nodes of a view, or "".
func (c *Cluster) membershipProblem(view uint64) string {
	if names := c.roll().NodeSummary().StrandedNodes; len(names) > 0 {
		return "node " + names[0] + " has failed to hand over its events: start it with its data directory, or run kleeblatt forget " + names[0]
	}
	var absent []string
	for _, a := range c.roll().Absences() {
		absent = append(absent, a.Name)
	}
	switch {
	case len(absent) == 1:
		return "node " + absent[0] + " is absent: start it, or if it is lost, wait for cluster.forget_after or run kleeblatt forget " + absent[0]
	case len(absent) > 1:
		return "nodes " + strings.Join(absent, ", ") + " are absent: start them, or run kleeblatt forget for those that are lost"
	case c.host.IsShuttingDown():
		return "the node is draining"
	case !c.readiness.isServing:
		return "the node is not ready"
	case c.membership.isRunningAlone:
		return "the node has reached none of its seeds"
	case c.roll().ViewHash() != view:
		return "a node is joining or leaving"
	}
	for p := range c.Peers {
		if p.Routed() && peer.ReleaseOf(p).IsBefore(peer.Release06) {
			return "node " + p.Name + " runs a release before 0.6, which cannot verify its copies: during this upgrade, wait for /readyz instead"
		}
	}
	return ""
}
