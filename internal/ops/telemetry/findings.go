package telemetry

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

// These thresholds decide which traffic problems are reported. docs/operate/troubleshooting.md lists
// them.
const (
	maxProblemsPerKind = 3

	minFailedCallShare = 0.05 // the share of failed calls from which a procedure counts as failing
	minCallsForProblem = 2    // the fewest recent failed or slow calls that count as a problem

	slowP50Threshold = 500 * time.Millisecond // a procedure with this median latency counts as slow
	// a procedure with at least this median latency counts as slow if that median is also at least
	// slowLatencyFactor times the median latency of a typical procedure
	relativeSlowP50Threshold = 100 * time.Millisecond
	slowLatencyFactor        = 5
	slowP99Threshold         = 2 * time.Second // a procedure with this p99 latency counts as slow
	// a procedure with this many calls in flight counts as stuck if none has ended
	minStuckCalls = 5

	hotTopicFactor            = 10   // a hot topic has at least this multiple of the median topic's traffic
	hotTopicMinShare          = 0.25 // a hot topic has at least this share of all publications or bytes
	hotTopicMinRate           = 50   // the minimum publications per second of a topic that is hot by its rate
	hotTopicMinBytesPerSecond = 1 << 20
)

// rankedProblem is a detected problem, with a score that orders it among the problems of its kind.
// A higher score is worse.
type rankedProblem struct {
	admin.Finding
	severityScore float64
}

// detectProblems returns the problems in a traffic report, the worst first.
func detectProblems(r *traffic.Report) (all []admin.Finding) {
	for _, kind := range []struct {
		name string
		find func(*traffic.Report) []rankedProblem
	}{
		{admin.FindingFailingProcedure, failingProcedures},
		{admin.FindingSlowConsumer, slowConsumers},
		{admin.FindingSlowProcedure, slowProcedures},
		{admin.FindingDenied, deniedSessions},
		{admin.FindingHotTopic, hotTopics},
	} {
		found := kind.find(r)
		slices.SortStableFunc(found, func(a, b rankedProblem) int {
			return cmp.Compare(b.severityScore, a.severityScore)
		})

		if more := len(found) - maxProblemsPerKind; more > 0 {
			found = found[:maxProblemsPerKind]
			found[maxProblemsPerKind-1].Text += fmt.Sprintf(" (and %d more of this kind)", more)
		}
		for _, c := range found {
			c.Kind = kind.name
			all = append(all, c.Finding)
		}
	}
	return all
}

func newURIProblem(k traffic.Key, rank float64, format string, args ...any) rankedProblem {
	return rankedProblem{
		admin.Finding{Realm: k.Realm, URI: k.URI, Text: k.URI + " " + fmt.Sprintf(format, args...)}, rank,
	}
}

func newSessionProblem(s *traffic.SessionRow, rank float64, text string) rankedProblem {
	id := strconv.FormatUint(s.ID, 10)
	return rankedProblem{
		admin.Finding{
			Realm:   s.Realm,
			Session: id,
			Text:    fmt.Sprintf("%s %s (session %s on %s)", admin.UserAndProgram(s.AuthID, s.Agent), text, id, s.Node),
		}, rank,
	}
}

func failingProcedures(r *traffic.Report) (found []rankedProblem) {
	for i := range r.Procedures {
		p := &r.Procedures[i]
		failedShare := float64(p.Failed) / float64(max(p.Latency.Count()+p.Untimed, p.Failed, 1))
		callees := failingCallees(p.ByCallee)
		if len(callees.outlyingCallees) == 0 && (p.Failed < minCallsForProblem || failedShare < minFailedCallShare) {
			continue
		}

		cause := ""
		if len(p.ByError) > 0 {
			cause = " with "
			if p.ByError[0].Rate < 0.99*p.Errors {
				cause = ", most often with "
			}
			cause += p.ByError[0].URI
		}

		c := newURIProblem(p.Key, p.Errors, "fails %s of its calls%s", formatPercentage(failedShare), cause)
		callees.appendToFinding(&c.Finding, "fails", "fail", func(x *traffic.CalleeRow) string {
			return formatPercentage(x.FailedShare())
		})
		found = append(found, c)
	}
	return found
}

func slowProcedures(r *traffic.Report) (found []rankedProblem) {
	var medians []float64
	for i := range r.Procedures {
		if d := r.Procedures[i].Latency.Quantile(0.5); d > 0 {
			medians = append(medians, float64(d))
		}
	}
	typicalLatency := lowerMedian(medians)

	pauses := pausesOf(r)
	for i := range r.Procedures {
		p := &r.Procedures[i]
		if pauses.delaysCalleeOf(p) {
			continue // the finding about the slow subscriber names this procedure
		}

		completedCalls := p.Latency.Count()
		p50 := p.Latency.Quantile(0.5)
		p99 := p.Latency.Quantile(0.99)
		switch callees := slowCallees(p.ByCallee); {
		case len(callees.outlyingCallees) > 0:
			c := newURIProblem(p.Key, callees.outlyingCallees[0].MeanSeconds()*float64(time.Second)+float64(p99),
				"is slow: p50 %s, p99 %s", admin.FormatDuration(p50), admin.FormatDuration(p99))
			if callees.outlyingCallees[0].SlowCallsInFlight >= minCallsForProblem {
				c.Text = fmt.Sprintf("%s has %d calls in flight", p.URI, p.InFlight)
			}
			callees.appendToFinding(&c.Finding, "averages", "average", formatMeanDuration)
			found = append(found, c)
		case wamp.IsReservedURI(wamp.UnsafeBytes(p.URI)):
			continue // some of the router's procedures wait by design
		case completedCalls == 0 && p.InFlight >= minStuckCalls:
			found = append(found, newURIProblem(p.Key, float64(time.Hour),
				"has %d calls in flight, and none has ended in %.0f s", p.InFlight, r.Seconds))
		case completedCalls < minCallsForProblem:
			continue
		case p50 >= slowP50Threshold, p99 >= slowP99Threshold,
			p50 >= relativeSlowP50Threshold && float64(p50) >= slowLatencyFactor*typicalLatency:
			found = append(found, newURIProblem(p.Key, float64(p50+p99), "is slow: p50 %s, p99 %s",
				admin.FormatDuration(p50), admin.FormatDuration(p99)))
		}
	}
	return found
}

// lowerMedian returns the median, or the smaller of the two middle values if their number is even.
// Taking the smaller one ensures that, of only two values, the larger can be recognized as an
// outlier.
func lowerMedian(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

func hotTopics(r *traffic.Report) (found []rankedProblem) {
	var rates, volumes []float64
	var allPublications, allBytes float64
	for _, t := range r.Topics {
		if t.Publications > 0 {
			rates = append(rates, t.Publications)
			volumes = append(volumes, t.Bytes)
			allBytes = allBytes + t.Bytes
		}
	}
	for _, x := range r.Realms {
		allPublications += x.Publications
	}

	typicalRate := lowerMedian(rates)
	typicalBytes := lowerMedian(volumes)
	pauses := pausesOf(r)
	for _, t := range r.Topics {
		if pauses.hasPublisher(t.Publisher.ID) {
			continue // the finding about the slow subscriber names this publisher's topic
		}

		share := t.Publications / max(allPublications, t.Publications)
		switch {
		case t.Publications >= max(hotTopicMinRate, hotTopicFactor*typicalRate) && share >= hotTopicMinShare:
			problem := newURIProblem(t.Key, share, "has %.0f %% of all publications: %s/s, with %s deliveries/s%s",
				100*share, admin.FormatRate(t.Publications), admin.FormatRate(t.Deliveries),
				describeLastPublisher(t.Publisher))
			found = append(found, problem)
		case t.Bytes >= max(hotTopicMinBytesPerSecond, hotTopicFactor*typicalBytes, hotTopicMinShare*allBytes):
			found = append(found, newURIProblem(t.Key, t.Bytes/allBytes, "has %.0f %% of all published bytes: %s/s%s",
				100*t.Bytes/allBytes, admin.FormatBytes(t.Bytes), describeLastPublisher(t.Publisher)))
		}
	}
	return found
}

func describeLastPublisher(p traffic.Publisher) string {
	if p.ID == 0 {
		return ""
	}
	return fmt.Sprintf(", last published by %s (session %d on %s)",
		cmp.Or(admin.UserAndProgram(p.AuthID, p.Agent), "a client that has left"), p.ID, p.Node)
}

// sessionProblems returns a problem for each session for which the describe function returns a
// text. Sessions in the same realm for which describe returns the same key are merged into one
// problem, which describes the session with the highest rank.
func sessionProblems(
	r *traffic.Report,
	describe func(*traffic.SessionRow) (key, text string, rank float64),
) (found []rankedProblem) {
	problemIndexByKey := map[[3]string]int{}
	var similarSessionCounts []int
	for i := range r.Sessions {
		s := &r.Sessions[i]
		key, text, rank := describe(s)
		if text == "" {
			continue
		}

		c := newSessionProblem(s, rank, text)
		if at, known := problemIndexByKey[[3]string{s.Realm, admin.UserAndProgram("", s.Agent), key}]; !known {
			problemIndexByKey[[3]string{s.Realm, admin.UserAndProgram("", s.Agent), key}] = len(found)
			found = append(found, c)
			similarSessionCounts = append(similarSessionCounts, 0)
		} else {
			similarSessionCounts[at]++
			if rank > found[at].severityScore {
				found[at] = c
			}
		}
	}

	for i, n := range similarSessionCounts {
		if n == 1 {
			found[i].Text += ", like 1 other session"
		} else if n > 1 {
			found[i].Text += fmt.Sprintf(", like %d other sessions", n)
		}
	}
	return found
}

func formatTimeSinceClose(s *traffic.SessionRow) string {
	return alarm.FormatDuration(time.Duration(s.ClosedFor)*time.Second) + " ago"
}

// deniedSessions ranks the failures of authorizers above the ordinary denials, so that these cannot
// hide them.
func deniedSessions(r *traffic.Report) []rankedProblem {
	failures := denials(r, true)
	ordinary := denials(r, false)

	for i := range failures {
		failures[i].severityScore = math.Inf(1)
	}
	for i := range ordinary {
		ordinary[i].Ordinary = true
	}
	return append(failures, ordinary...)
}

func denials(r *traffic.Report, authorizerFailed bool) []rankedProblem {
	return sessionProblems(r, func(s *traffic.SessionRow) (key, text string, rank float64) {
		if s.Denials == 0 || s.AuthorizerFailed != authorizerFailed {
			return "", "", 0
		}

		text = "was denied: " + s.DeniedAction + " " + s.DeniedURI
		rank = float64(s.Denials)
		if authorizerFailed {
			text += " because its authorizer failed"
		}
		if s.Denials > 1 {
			text += fmt.Sprintf(", the last of %d denials", s.Denials)
		}
		if s.ClosedFor > 0 {
			text = text + ", and left " + formatTimeSinceClose(s)
			rank = -float64(s.ClosedFor)
		}
		return s.AuthRole + " " + s.DeniedAction + " " + s.DeniedURI, text, rank
	})
}
