package roll

import (
	"cmp"
	"slices"
	"time"
)

const lacksWitnesses = "fewer than two nodes have been running since all copies were last confirmed together with it"

// Forecast describes whether the nodes will forget an absent node by themselves.
type Forecast struct {
	Name string
	// Objection is the reason why they will not. If it is "", they will after Remaining, and once
	// Condition, if any, holds.
	Objection string
	Remaining time.Duration
	Condition string
}

// Forecasts returns a Forecast for each element of Absences. It sends no requests.
func (r *Roll) Forecasts() (all []Forecast) {
	r.refresh()
	open := r.unreplacedAbsences()
	for _, a := range r.absences.all {
		f := Forecast{
			Name:      a.Name,
			Objection: r.settingsObjection(),
			Remaining: time.Duration(max(r.releaseTime(a)-r.host.Now(), 0)),
		}

		switch {
		case !r.isReplaced(a.Name):
			f.Objection = r.objection()
			f.Condition = r.pendingCondition(a)
		case len(open) > 0:
			f.Condition = "node " + open[0].Name + " is back, replaced or forgotten"
		case f.Remaining == 0:
			f.Condition = r.pendingCondition(a)
		}
		all = append(all, f)
	}
	return all
}

// settingsObjection returns why the nodes forget no node at all, or "".
func (r *Roll) settingsObjection() string {
	if r.config.ForgetAfter == 0 {
		return "cluster.forget_after is not set"
	}

	i := slices.IndexFunc(r.view.reports, func(x viewReport) bool { return !x.hasFailed && x.forgetAfter == 0 })
	if i >= 0 {
		return "cluster.forget_after is not set on node " + r.view.reports[i].node
	}
	return ""
}

// objection returns why the nodes will not forget the absent nodes that lack a proof, or "". It
// includes the last poll.
func (r *Roll) objection() string {
	if len(r.absences.all) == 0 {
		return ""
	}
	if reason := cmp.Or(r.settingsObjection(), r.ownObjection()); reason != "" {
		return reason
	}

	a, isSole := r.soleLoss()
	v := &r.view
	// Reports about another view may be outdated in a moment, so they do not count as objections.
	if !isSole || v.reports == nil || !v.allReport(func(x viewReport) bool { return x.viewHash == v.hash }) {
		return ""
	}

	for _, x := range v.reports {
		if x.absenceHash == v.absenceHash && x.objection != "" {
			return x.objection
		}
	}

	if v.allReport(func(x viewReport) bool { return x.soleLoss == a.Name && !x.isWitness }) {
		return lacksWitnesses
	}

	return ""
}

// pendingCondition returns what the nodes wait for, apart from the time.
func (r *Roll) pendingCondition(a Absence) string {
	if !r.isAbsent(a.Name) {
		return "gossip has declared it dead"
	}

	for _, x := range r.view.reports {
		switch {
		case x.viewHash != r.view.hash:
			return "all other nodes reach each other"
		case x.isLeaving:
			return "node " + x.node + " has finished its drain, unless that leaves too few nodes"
		case x.storeObstacle != "":
			return "node " + x.node + " has verified its copies (" + x.storeObstacle + ")"
		case !x.hasRepaired:
			return "the histories of node " + x.node + " have their copies again"
		}
	}

	return "the other nodes have confirmed their copies"
}
