package cluster

import (
	"strings"

	"kleeblatt/internal/store/safety"
)

// inspectMembership reports why the cluster does not consist of exactly the serving nodes of a view.
func (c *Cluster) inspectMembership(view uint64, r *safety.Report) {
	r.Absences = c.absenceObstacles()
	switch {
	case c.host.IsShuttingDown():
		r.Add(pending("the node is draining"))
	case !c.readiness.isServing:
		r.Add(c.describeUnreadiness())
	case len(r.Absences) > 0:
	case c.membership.isRunningAlone:
		r.Add(safety.Finding{Kind: safety.Pending, Text: "the node has reached none of its seeds", Remedy: "start them, or correct its seeds"})
	case c.roll().ViewHash() != view:
		r.Findings = append(r.Findings, pending("a node is joining or leaving"))
	default:
		return
	}
	r.IsUnsettled = true
}

func (c *Cluster) describeUnreadiness() safety.Finding {
	cause, _ := c.topicHistories.LacksShare()
	if cause.Text == "" {
		return pending("the node is not ready")
	}
	cause.Text = "the node is not ready, because it cannot store its share of the histories: " + cause.Text
	return cause
}

// absenceObstacles describes the absent nodes.
func (c *Cluster) absenceObstacles() []safety.Finding {
	if names := c.roll().NodeSummary().StrandedNodes; len(names) > 0 {
		return []safety.Finding{{
			Kind: safety.NeedsOperator, Text: "node " + names[0] + " has failed to hand over its events",
			Remedy: "start it with its data directory, or run kleeblatt forget " + names[0],
		}}
	}
	var absent []string
	for _, a := range c.roll().Absences() {
		absent = append(absent, a.Name)
	}
	switch len(absent) {
	case 0:
		return nil
	case 1:
		return []safety.Finding{{
			Kind: safety.Pending, Text: "node " + absent[0] + " is absent",
			Remedy: "start it, or if it is lost, wait for cluster.forget_after or run kleeblatt forget " + absent[0],
		}}
	}
	return []safety.Finding{{
		Kind: safety.Pending, Text: "nodes " + strings.Join(absent, ", ") + " are absent",
		Remedy: "start them, or run kleeblatt forget for those that are lost",
	}}
}
