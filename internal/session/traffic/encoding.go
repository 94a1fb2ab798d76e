package traffic

import (
	"encoding/json"
	"errors"
)

// maxReportedValue bounds every number of a peer's report, so that sums stay finite.
const maxReportedValue = 1 << 50

var errValueOutOfRange = errors.New("traffic: a figure is out of range")

// ParseQuery decodes the request of a peer.
func ParseQuery(b []byte) (q Query, err error) {
	err = json.Unmarshal(b, &q)
	q.Limit = min(max(q.Limit, 0), MaxRowsPerRanking)
	return q, err
}

// ParseReport decodes the response of a peer. A report that it accepts is safe to merge.
func ParseReport(b []byte) (Report, error) {
	var r Report
	if err := json.Unmarshal(b, &r); err != nil {
		return Report{}, err
	}

	valid := true
	checkRange := func(figures ...float64) {
		for _, x := range figures {
			valid = valid && x >= 0 && x <= maxReportedValue
		}
	}
	checkTotals := func(t *Totals) {
		checkRange(float64(t.Sessions), t.Publications, t.Deliveries, t.Calls, t.Errors, t.Denials, t.Dropped)
	}

	checkRange(r.Seconds)
	checkTotals(&r.Totals)
	for i := range r.Realms {
		checkTotals(&r.Realms[i].Totals)
	}

	for i := range r.Procedures {
		p := &r.Procedures[i]
		l := &p.Latency
		checkRange(p.Calls, p.Errors, p.Timeouts, float64(p.Failed), float64(p.Untimed), float64(p.Callees),
			float64(p.InFlight), float64(l.First), float64(l.Longest))
		valid = valid && l.First <= numLatencyBuckets-len(l.Counts) && len(p.ByError) <= MaxErrorURIs
		for _, n := range l.Counts {
			checkRange(float64(n))
		}
		for _, e := range p.ByError {
			checkRange(e.Rate)
		}
		for _, c := range p.ByCallee {
			checkRange(float64(c.Failed), float64(c.TimedCalls), float64(c.SlowCalls), float64(c.SlowCallsInFlight),
				c.Seconds)
		}
		if e := p.LatestError; e != nil {
			checkRange(float64(e.Age))
			e.Text = clipErrorText(e.Text)
		}
	}

	for _, t := range r.Topics {
		checkRange(t.Publications, t.Deliveries, t.Bytes, float64(t.Subscribers))
	}
	for i := range r.Sessions {
		s := &r.Sessions[i]
		checkRange(s.MessagesIn, s.MessagesOut, s.BytesIn, s.BytesOut, float64(s.Queue), float64(s.ClosedFor))
	}

	if !valid {
		return Report{}, errValueOutOfRange
	}
	return r, nil
}
