package cluster

import "kleeblatt/internal/cluster/safety"

// inspectMembership reports why the cluster does not consist of exactly the serving nodes of a
// view.
func (sc *stopChecker) inspectMembership(view uint64, r *safety.Report) {
	r.Absences = sc.absenceObstacles()
	switch {
	case sc.host.IsShuttingDown():
		r.Add(pending("the node is draining"))
	case !sc.readiness.isServing:
		r.Add(sc.describeUnreadiness())
	case len(r.Absences) > 0: // the absences are the obstacles
	case sc.membership.isRunningAlone:
		r.Add(safety.Finding{
			Kind:   safety.Pending,
			Text:   "the node has reached none of its seeds",
			Remedy: "start them, or correct its seeds",
		})
	case sc.roll.ViewHash() != view:
		r.Findings = append(r.Findings, pending("a node is joining or leaving"))
	default:
		return
	}

	r.IsUnsettled = true
}

func (sc *stopChecker) describeUnreadiness() safety.Finding {
	if sc.storage.missingDataError() != nil {
		return safety.Finding{
			Kind:   safety.NeedsOperator,
			Text:   "the node is not ready, because it cannot read its store",
			Remedy: "make the store readable, and restart the node",
		}
	}

	cause, _ := sc.topicHistories.Startup.LacksShare()
	if cause.Text == "" {
		return pending("the node is not ready")
	}
	cause.Text = "the node is not ready, because it cannot store its share of the histories: " + cause.Text
	return cause
}
