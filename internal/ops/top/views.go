package top

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/ops/admin"
)

// tableView defines one of the tables that kleeblatt top can show, such as procedures or topics.
type tableView struct {
	name string
	// the table's columns; the first column holds the row's name, and the first numeric column is
	// the default sort column
	columns   []column
	buildRows func(*admin.Traffic) []row
}

type column struct {
	title string
	// the column's short name for --sort; if "", the arrow keys skip this column when they change
	// the sort order
	sortKey string
	isText  bool // the column is left-aligned, and sorts in ascending order
	// hidePriority orders the columns for hiding on a narrow terminal: the column with the highest
	// value is hidden first, and a column with 0 is never hidden.
	hidePriority int
}

type cell struct {
	text      string
	sortValue float64
}

type row struct {
	cells                   []cell
	hasProblem, isEstimated bool
}

func nameCell(s string) cell  { return cell{text: escapeNonPrinting(s)} }
func rateCell(x float64) cell { return cell{admin.FormatRate(x), x} }
func sizeCell(x float64) cell { return cell{admin.FormatBytes(x), x} }

func countCell[T int | uint64](n T) cell { return cell{strconv.FormatUint(uint64(n), 10), float64(n)} }

func latencyCell(ms float64) cell {
	if ms == 0 {
		return cell{text: "-"}
	}
	return cell{admin.FormatDuration(time.Duration(ms * float64(time.Millisecond))), ms}
}

// latestErrorCell returns the table cell for a procedure's latest error. It truncates the text,
// because plain output has no width limit. The list of problems shows the whole text.
func latestErrorCell(e *admin.LatestError) cell {
	if e == nil {
		return cell{}
	}
	return cell{
		text: truncate(escapeNonPrinting(cmp.Or(e.Text, e.URI)), 2*maxColumnWidth) + " (caller " +
			truncate(escapeNonPrinting(admin.UserAndProgram(e.Caller.AuthID, e.Caller.Agent)), maxColumnWidth) + ")",
	}
}

func rowsOf[T any](list []T, f func(*T) row) []row {
	rows := make([]row, len(list))
	for i := range list {
		rows[i] = f(&list[i])
	}
	return rows
}

func hasFinding(t *admin.Traffic, realm, uri string, kinds ...string) bool {
	return slices.ContainsFunc(t.Findings, func(f admin.Finding) bool {
		return f.Realm == realm && f.URI == uri && slices.Contains(kinds, f.Kind)
	})
}

var tableViews = []tableView{
	{"procedures", []column{
		{"PROCEDURE", "name", true, 0}, {"REALM", "", true, 3}, {"CALLS/s", "calls", false, 0},
		{"ERR/s", "errors", false, 0},
		{"TIMEOUT/s", "timeouts", false, 5}, {"p50", "p50", false, 1}, {"p99", "p99", false, 0},
		{"CALLEES", "callees", false, 2},
		{"PENDING", "pending", false, 1}, {"MOST FREQUENT ERROR", "", true, 4}, {"LATEST ERROR", "", true, 6},
	}, func(t *admin.Traffic) []row {
		return rowsOf(t.Procedures, func(p *admin.ProcedureTraffic) row {
			mostFrequentError := ""
			if len(p.ErrorURIs) > 0 {
				mostFrequentError = p.ErrorURIs[0].URI
			}
			return row{[]cell{
				nameCell(p.URI), nameCell(p.Realm), rateCell(p.Calls), rateCell(p.Errors), rateCell(p.Timeouts),
				latencyCell(p.P50), latencyCell(p.P99),
				countCell(p.Callees), countCell(p.InFlight), nameCell(mostFrequentError),
				latestErrorCell(p.LatestError),
			}, hasFinding(t, p.Realm, p.URI, admin.FindingFailingProcedure, admin.FindingSlowProcedure), p.Estimated}
		})
	}},
	{"topics", []column{
		{"TOPIC", "name", true, 0}, {"REALM", "", true, 3}, {"PUB/s", "publications", false, 0},
		{"DELIV/s", "deliveries", false, 0},
		{"BYTES/s", "bytes", false, 1}, {"SUBSCRIBERS", "subscribers", false, 1}, {"LAST PUBLISHER", "", true, 3},
	}, func(t *admin.Traffic) []row {
		return rowsOf(t.Topics, func(x *admin.TopicTraffic) row {
			return row{
				[]cell{
					nameCell(x.URI), nameCell(x.Realm), rateCell(x.Publications), rateCell(x.Deliveries),
					sizeCell(x.Bytes), countCell(x.Subscribers),
					nameCell(admin.UserAndProgram(x.LastPublisher.AuthID, x.LastPublisher.Agent)),
				},
				hasFinding(t, x.Realm, x.URI, admin.FindingHotTopic), x.Estimated,
			}
		})
	}},
	{"sessions", []column{
		{"AUTHID", "name", true, 0}, {"SESSION", "", true, 1}, {"ROLE", "", true, 8}, {"REALM", "", true, 7},
		{"NODE", "", true, 4},
		{"MSG/s", "messages", false, 9}, {"IN/s", "in", false, 0}, {"OUT/s", "out", false, 0},
		{"BYTES IN/s", "bytes-in", false, 6},
		{"BYTES OUT/s", "bytes-out", false, 6}, {"QUEUE", "queue", false, 2}, {"DROPPED", "dropped", false, 5},
		{"DENIED", "denials", false, 2}, {"STATE", "", true, 3},
	}, func(t *admin.Traffic) []row {
		return rowsOf(t.Sessions, func(s *admin.SessionTraffic) row {
			state := ""
			queue := sizeCell(float64(s.QueueBytes))
			if s.Slow {
				state = "slow"
				queue.sortValue = queue.sortValue + 1<<40
			}
			if s.Closed {
				state = "closed"
			}

			return row{[]cell{
				nameCell(admin.UserAndProgram(s.AuthID, s.Agent)), countCell(s.ID),
				nameCell(s.AuthRole), nameCell(s.Realm), nameCell(s.Node),
				rateCell(s.MessagesIn + s.MessagesOut),
				rateCell(s.MessagesIn), rateCell(s.MessagesOut), sizeCell(s.BytesIn), sizeCell(s.BytesOut), queue,
				countCell(s.Dropped), countCell(s.Denials), nameCell(state),
			}, s.Slow || s.Denials > 0, s.Estimated}
		})
	}},
	{"realms", []column{
		{"REALM", "name", true, 0}, {"SESSIONS", "sessions", false, 0}, {"PUB/s", "publications", false, 0},
		{"DELIV/s", "deliveries", false, 1}, {"CALLS/s", "calls", false, 0}, {"ERR/s", "errors", false, 0},
	}, func(t *admin.Traffic) []row {
		return rowsOf(t.Realms, func(r *admin.RealmTraffic) row {
			return row{
				cells: []cell{
					nameCell(r.Name), countCell(r.Sessions), rateCell(r.Publications), rateCell(r.Deliveries),
					rateCell(r.Calls), rateCell(r.Errors),
				},
			}
		})
	}},
	{"nodes", []column{
		{"NODE", "name", true, 0}, {"SESSIONS", "sessions", false, 0}, {"PUB/s", "publications", false, 0},
		{"DELIV/s", "deliveries", false, 1}, {"CALLS/s", "calls", false, 0}, {"ERR/s", "errors", false, 0},
		{"DENIED/s", "denials", false, 2}, {"DROPPED/s", "dropped", false, 2}, {"MISSING", "", true, 3},
	}, func(t *admin.Traffic) []row {
		return rowsOf(t.Nodes, func(n *admin.NodeTraffic) row {
			r := row{cells: []cell{
				nameCell(n.Name), countCell(n.Sessions), rateCell(n.Publications), rateCell(n.Deliveries),
				rateCell(n.Calls), rateCell(n.Errors),
				rateCell(n.Denials), rateCell(n.Dropped), nameCell(n.Missing),
			}, hasProblem: n.Missing != ""}

			for i := 1; r.hasProblem && i < len(r.cells)-1; i++ {
				r.cells[i] = cell{"-", 1 << 60} // the large value sorts missing nodes first
			}
			return r
		})
	}},
}

func (v *tableView) defaultSortColumn() int {
	return slices.IndexFunc(v.columns, func(c column) bool { return !c.isText })
}

// columnIndex returns the index of the column with this key or title, or -1. Case and a final "/s"
// do not matter.
func (v *tableView) columnIndex(name string) int {
	normalizeName := func(s string) string {
		return strings.ReplaceAll(strings.TrimSuffix(strings.ToLower(s), "/s"), " ", "-")
	}
	name = normalizeName(name)
	return slices.IndexFunc(v.columns, func(c column) bool {
		return name != "" && (name == c.sortKey || name == normalizeName(c.title))
	})
}

func (v *tableView) sortKeys() (keys []string) {
	for _, c := range v.columns {
		if c.sortKey != "" {
			keys = append(keys, c.sortKey)
		}
	}
	return keys
}

func (v *tableView) sortedRows(t *admin.Traffic, sortColumn int) []row {
	rows := v.buildRows(t)
	slices.SortStableFunc(rows, func(a, b row) int {
		if v.columns[sortColumn].isText {
			return cmp.Compare(a.cells[sortColumn].text, b.cells[sortColumn].text)
		}
		return cmp.Compare(b.cells[sortColumn].sortValue, a.cells[sortColumn].sortValue)
	})
	return rows
}
