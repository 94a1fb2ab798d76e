package telemetry

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/session/traffic"
)

const (
	// calleeOutlierFactor is how many times worse than the other callees a callee must be to be
	// named as the cause of a problem.
	calleeOutlierFactor = 5
	// maxFalseBlameProbability is the significance level for blaming a callee for failed calls. A
	// callee is named only if the probability that it would fail so often by chance, were all
	// callees equally reliable, is at most this value.
	maxFalseBlameProbability = 0.1
	// maxNamedCallees is how many callees the description of a problem names.
	maxNamedCallees = 3
)

// calleeOutliers holds the callees of a procedure that fail much more often, or are much slower,
// than its other callees.
type calleeOutliers struct {
	outlyingCallees   []traffic.CalleeRow // the outlying callees, the worst first
	otherCalleesTotal traffic.CalleeRow
}

// findOutliers returns the callees whose badness is much higher than that of the others. It visits
// the callees from the best to the worst, and compares each with the combined statistics of the
// better callees that are not outliers. Outliers are left out of that baseline, so that several bad
// callees do not hide each other.
func findOutliers(
	rows []traffic.CalleeRow,
	badness func(*traffic.CalleeRow) float64,
	isSignificant func(c, others *traffic.CalleeRow) bool,
) (o calleeOutliers) {
	rows = slices.Clone(rows)
	slices.SortStableFunc(rows, func(a, b traffic.CalleeRow) int { return cmp.Compare(badness(&a), badness(&b)) })

	for i := range rows {
		switch c := &rows[i]; {
		case badness(c) < calleeOutlierFactor*badness(&o.otherCalleesTotal) || !isSignificant(c, &o.otherCalleesTotal):
			o.otherCalleesTotal = o.otherCalleesTotal.Plus(c)
		case c.ID != 0:
			o.outlyingCallees = append(o.outlyingCallees, *c)
		}
	}
	slices.Reverse(o.outlyingCallees)
	return o
}

func failingCallees(rows []traffic.CalleeRow) calleeOutliers {
	return findOutliers(rows, (*traffic.CalleeRow).FailedShare, func(c, others *traffic.CalleeRow) bool {
		// expectedFailures is how often c would have failed at the other callees' failure rate.
		// Half a failure is added to their count, because a few calls without a failure do not
		// prove that the rate is 0.
		expectedFailures := float64(c.Calls()) * (float64(others.Failed) + 0.5) / float64(others.Calls()+1)
		return c.Failed >= minCallsForProblem && c.FailedShare() >= minFailedCallShare &&
			others.Calls() >= minCallsForProblem &&
			poissonTailBound(float64(c.Failed), expectedFailures)*float64(len(rows)) <= maxFalseBlameProbability
	})
}

// poissonTailBound returns the Chernoff bound for the probability of at least n events of a Poisson
// distribution.
func poissonTailBound(n, expected float64) float64 {
	if n <= expected {
		return 1
	}
	return math.Exp(n - expected + n*math.Log(expected/n))
}

func slowCallees(rows []traffic.CalleeRow) calleeOutliers {
	return findOutliers(rows, (*traffic.CalleeRow).MeanSeconds, func(c, others *traffic.CalleeRow) bool {
		return c.SlowCalls >= minCallsForProblem && c.MeanSeconds() >= relativeSlowP50Threshold.Seconds() &&
			others.TimedCalls >= minCallsForProblem
	})
}

// appendToFinding appends a description of the outlying callees to f, the detected problem of their
// procedure.
func (o *calleeOutliers) appendToFinding(
	f *admin.Finding,
	verb, pluralVerb string,
	formatFigure func(*traffic.CalleeRow) string,
) {
	if len(o.outlyingCallees) == 0 {
		return
	}

	var parts []string
	for i := range o.outlyingCallees[:min(len(o.outlyingCallees), maxNamedCallees)] {
		parts = append(parts, fmt.Sprintf("callee %s %s %s",
			sessionRef(o.outlyingCallees[i].SessionRef), verb, formatFigure(&o.outlyingCallees[i])))
	}
	if more := len(o.outlyingCallees) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("%d more like them", more))
	}

	f.Session = strconv.FormatUint(o.outlyingCallees[0].ID, 10)
	f.Text += fmt.Sprintf("; %s, while the other callees %s %s",
		strings.Join(parts, ", "), pluralVerb, formatFigure(&o.otherCalleesTotal))
}

func formatPercentage(share float64) string {
	if share > 0 && share < 0.01 {
		return "less than 1 %"
	}
	return fmt.Sprintf("%.0f %%", 100*share)
}

func formatMeanDuration(c *traffic.CalleeRow) string {
	text := admin.FormatDuration(time.Duration(min(c.MeanSeconds(), 1e9) * float64(time.Second)))
	if c.SlowCallsInFlight >= minCallsForProblem {
		return "at least " + text
	}
	return text
}

func sessionRef(s traffic.SessionRef) admin.SessionRef {
	return admin.SessionRef{ID: s.ID, Node: s.Node, AuthID: s.AuthID, Agent: s.Agent}
}

// fillSessionNames completes the callees, callers and publishers from the report's list of
// sessions. Only a session's own node knows its agent. A callee's statistics come from the caller's
// node, which also lacks the authid if the callee's node does not replicate its sessions.
func fillSessionNames(r *traffic.Report) {
	rowBySession := map[uint64]*traffic.SessionRow{}
	for i := range r.Sessions {
		rowBySession[r.Sessions[i].ID] = &r.Sessions[i]
	}
	fill := func(s *traffic.SessionRef) {
		if row := rowBySession[s.ID]; row != nil {
			s.AuthID = cmp.Or(s.AuthID, row.AuthID)
			s.Agent = row.Agent
		}
	}

	for i := range r.Procedures {
		p := &r.Procedures[i]
		for j := range p.ByCallee {
			fill(&p.ByCallee[j].SessionRef)
		}
		if e := p.LatestError; e != nil {
			fill(&e.Caller)
			fill(&e.Callee)
		}
	}

	for i := range r.Topics {
		if p := &r.Topics[i].Publisher; rowBySession[p.ID] != nil {
			p.Agent = rowBySession[p.ID].Agent
		}
	}
}

func toAdminCalleeTraffic(rows []traffic.CalleeRow) (views []admin.CalleeTraffic) {
	slices.SortStableFunc(rows, func(a, b traffic.CalleeRow) int {
		return cmp.Or(cmp.Compare(min(b.ID, 1), min(a.ID, 1)), cmp.Compare(b.FailedShare(), a.FailedShare()),
			cmp.Compare(b.MeanSeconds(), a.MeanSeconds()))
	})

	for i := range rows {
		c := &rows[i]
		views = append(views, admin.CalleeTraffic{
			SessionRef: sessionRef(c.SessionRef),
			Calls:      c.Calls(),
			Failed:     c.Failed,
			MeanMillis: 1000 * c.MeanSeconds(),
		})
	}
	return views
}

func toAdminLatestError(e *traffic.LatestError, now time.Time) *admin.LatestError {
	if e == nil {
		return nil
	}
	return &admin.LatestError{
		At:     now.Add(-e.Age),
		URI:    e.URI,
		Text:   e.Text,
		Caller: sessionRef(e.Caller),
		Callee: sessionRef(e.Callee),
	}
}

// addLatestErrors copies the latest error of each failing procedure to its entry in t.Findings.
func addLatestErrors(t *admin.Traffic) {
	for i := range t.Findings {
		f := &t.Findings[i]
		for j := range t.Procedures {
			if p := &t.Procedures[j]; f.Kind == admin.FindingFailingProcedure && p.Realm == f.Realm && p.URI == f.URI {
				f.LatestError = p.LatestError
			}
		}
	}
}
