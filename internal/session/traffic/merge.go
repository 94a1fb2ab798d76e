package traffic

import (
	"cmp"
	"slices"
	"sort"
)

func (t *Totals) add(x *Totals) {
	t.Sessions += x.Sessions
	t.Publications += x.Publications
	t.Deliveries += x.Deliveries
	t.Calls += x.Calls
	t.Errors += x.Errors
	t.Denials += x.Denials
	t.Dropped += x.Dropped
}

func (p *ProcedureRow) add(x *ProcedureRow) {
	p.Key = x.Key
	// Callees is not summed, because each node already counts the callees of the whole cluster.
	p.Callees = max(p.Callees, x.Callees)
	p.Estimated = p.Estimated || x.Estimated

	p.Calls += x.Calls
	p.Errors += x.Errors
	p.Timeouts += x.Timeouts
	p.Failed += x.Failed
	p.Untimed += x.Untimed
	p.InFlight += x.InFlight

	p.Latency.Add(&x.Latency)
	p.ByCallee = append(p.ByCallee, x.ByCallee...)
	if x.LatestError != nil && (p.LatestError == nil || x.LatestError.Age < p.LatestError.Age) {
		p.LatestError = x.LatestError
	}

	for _, e := range x.ByError {
		if i := slices.IndexFunc(p.ByError, func(known ErrorRate) bool { return known.URI == e.URI }); i >= 0 {
			p.ByError[i].Rate += e.Rate
		} else {
			p.ByError = append(p.ByError, e)
		}
	}
}

func (t *TopicRow) add(x *TopicRow) {
	t.Key = x.Key
	t.Estimated = t.Estimated || x.Estimated

	if x.Publisher.ID != 0 && (t.Publisher.ID == 0 || x.Publications > t.Publications) {
		t.Publisher = x.Publisher
	}

	t.Publications += x.Publications
	t.Deliveries += x.Deliveries
	t.Bytes += x.Bytes
	t.Subscribers += x.Subscribers
}

// rowMerger adds up the rows that have the same key.
type rowMerger[K comparable, R any] struct {
	rows                  []R
	index                 map[K]int
	truncatedListsWithRow []int // for each row, how many of the truncated input lists had it
	truncatedListCount    int   // the number of input lists that were truncated, and so may lack rows
}

func (m *rowMerger[K, R]) merge(rows []R, partial bool, key func(*R) K, add func(sum, x *R)) {
	if m.index == nil {
		m.index = map[K]int{}
	}
	if partial {
		m.truncatedListCount++
	}

	for i := range rows {
		k := key(&rows[i])
		at, known := m.index[k]
		if !known {
			var zero R
			at = len(m.rows)
			m.index[k] = len(m.rows)
			m.rows = append(m.rows, zero)
			m.truncatedListsWithRow = append(m.truncatedListsWithRow, 0)
		}
		add(&m.rows[at], &rows[i])
		if partial {
			m.truncatedListsWithRow[at]++
		}
	}
}

// isSumIncomplete reports whether a row is missing from a truncated input list, so that its sum may
// be too low.
func (m *rowMerger[K, R]) isSumIncomplete(row int) bool {
	return m.truncatedListsWithRow[row] < m.truncatedListCount
}

// Merge adds up the reports of different workers or nodes. A row that one of them may have omitted
// is marked as estimated.
func Merge(reports []Report) (sum Report) {
	var (
		realms     rowMerger[string, RealmRow]
		procedures rowMerger[Key, ProcedureRow]
		topics     rowMerger[Key, TopicRow]
	)
	for i := range reports {
		r := &reports[i]
		sum.Seconds = max(sum.Seconds, r.Seconds)
		sum.Totals.add(&r.Totals)
		sum.Sessions = append(sum.Sessions, r.Sessions...)

		realms.merge(r.Realms, false, func(x *RealmRow) string { return x.Name }, func(sum, x *RealmRow) {
			sum.Name = x.Name
			sum.add(&x.Totals)
		})
		procedureKey := func(x *ProcedureRow) Key { return x.Key }
		procedures.merge(r.Procedures, r.MoreProcedures, procedureKey, (*ProcedureRow).add)
		topics.merge(r.Topics, r.MoreTopics, func(x *TopicRow) Key { return x.Key }, (*TopicRow).add)
	}

	sum.Realms = realms.rows
	sum.Procedures = procedures.rows
	sum.Topics = topics.rows
	sum.MoreProcedures = procedures.truncatedListCount > 0
	sum.MoreTopics = topics.truncatedListCount > 0

	for i := range sum.Procedures {
		p := &sum.Procedures[i]
		p.ByCallee = mergeCallees(p.ByCallee)
		slices.SortFunc(p.ByError, func(a, b ErrorRate) int {
			return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.URI, b.URI))
		})
		p.ByError = p.ByError[:min(len(p.ByError), MaxErrorURIs)]
		p.Estimated = p.Estimated || procedures.isSumIncomplete(i)
	}
	for i := range sum.Topics {
		sum.Topics[i].Estimated = sum.Topics[i].Estimated || topics.isSumIncomplete(i)
	}
	return sum
}

// Each ranking returns the value by which Report.Trim sorts the rows to select the top ones.
var (
	realmRankings = []func(*RealmRow) float64{
		func(r *RealmRow) float64 { return r.Publications + r.Deliveries + r.Calls },
		func(r *RealmRow) float64 { return r.Errors },
		func(r *RealmRow) float64 { return float64(r.Sessions) },
	}
	procedureRankings = []func(*ProcedureRow) float64{
		func(p *ProcedureRow) float64 { return p.Calls },
		func(p *ProcedureRow) float64 { return p.Errors },
		func(p *ProcedureRow) float64 { return float64(p.Latency.Quantile(0.99)) },
		func(p *ProcedureRow) float64 { return float64(p.InFlight) },
	}
	topicRankings = []func(*TopicRow) float64{
		func(t *TopicRow) float64 { return t.Publications },
		func(t *TopicRow) float64 { return t.Deliveries },
		func(t *TopicRow) float64 { return t.Bytes },
	}
	sessionRankings = []func(*SessionRow) float64{
		func(s *SessionRow) float64 { return s.MessagesIn + s.MessagesOut },
		func(s *SessionRow) float64 { return s.MessagesIn },
		func(s *SessionRow) float64 { return s.BytesIn },
		func(s *SessionRow) float64 { return s.BytesOut },
		func(s *SessionRow) float64 {
			if s.Slow {
				return float64(s.Queue) + 1<<40
			}
			return float64(s.Queue)
		},
		func(s *SessionRow) float64 { return float64(s.Dropped) },
		func(s *SessionRow) float64 { return float64(s.Denials) },
		func(s *SessionRow) float64 { return float64(s.PausedMillis) },
	}
)

// Trim shortens the report. It retains only the rows that are in the top limit positions of at
// least one ranking, such as by calls, errors or latency.
func (r *Report) Trim(limit int) {
	procedures := len(r.Procedures)
	topics := len(r.Topics)

	r.Realms = topRows(r.Realms, limit, realmRankings)
	r.Sessions = topRows(r.Sessions, limit, sessionRankings)
	r.Procedures = topRows(r.Procedures, limit, procedureRankings)
	r.Topics = topRows(r.Topics, limit, topicRankings)

	r.MoreProcedures = r.MoreProcedures || len(r.Procedures) < procedures
	r.MoreTopics = r.MoreTopics || len(r.Topics) < topics
	for i := range r.Procedures {
		r.Procedures[i].ByCallee = keepWorstCallees(r.Procedures[i].ByCallee)
	}
}

// topRows returns the rows that are in the top limit positions of at least one ranking, reusing the
// slice. Only the first ranking can select a row whose value is 0.
func topRows[R any](rows []R, limit int, rankings []func(*R) float64) []R {
	if len(rows) <= limit {
		return rows
	}

	type ranked struct {
		value float64
		row   int
	}
	isSelected := make([]bool, len(rows))
	best := make([]ranked, 0, limit+1)
	for n, value := range rankings {
		best = best[:0]
		for i := range rows {
			v := value(&rows[i])
			if v <= 0 && n > 0 {
				continue
			}
			if len(best) == limit && (limit == 0 || v <= best[limit-1].value) {
				continue
			}

			at := sort.Search(len(best), func(k int) bool { return best[k].value < v })
			best = slices.Insert(best, at, ranked{v, i})
			best = best[:min(len(best), limit)]
		}
		for _, x := range best {
			isSelected[x.row] = true
		}
	}

	selected := rows[:0]
	for i := range rows {
		if isSelected[i] {
			selected = append(selected, rows[i])
		}
	}
	return selected
}
