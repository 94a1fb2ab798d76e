package traffic

import (
	"strings"

	"kleeblatt/internal/session/traffic/sketch"
	"kleeblatt/internal/wamp"
)

// MaxRowsPerRanking bounds Query.Limit.
const MaxRowsPerRanking = 200

// Query selects the contents of a Report. Nodes exchange both as JSON, so fields may be added but
// not renamed.
type Query struct {
	Limit int `json:"limit"` // the number of rows for each ranking; 0 requests only the totals
	// if set, only this realm's rows are reported; the totals still cover all realms
	Realm   string `json:"realm,omitempty"`
	Session uint64 `json:"session,omitempty"` // if set, only this session is reported
	// LatestErrors requests ProcedureRow.LatestError.
	LatestErrors bool `json:"latest_errors,omitempty"`

	// Report.Select applies the following fields.

	Search string     `json:"search,omitempty"` // words that must each occur in a row's names, ignoring case
	URI    string     `json:"uri,omitempty"`    // the procedure, topic or pattern to report
	Match  wamp.Match `json:"match,omitempty"`  // the match policy of URI
	Node   string     `json:"node,omitempty"`   // the node whose sessions are reported
}

// Wants reports whether the query requests the report rows of the given realm.
func (q *Query) Wants(realm string) bool { return q.Limit > 0 && (q.Realm == "" || q.Realm == realm) }

// Report is the traffic of a worker, a node or the cluster. All floating-point fields but Seconds
// are rates per second.
type Report struct {
	Seconds float64 `json:"seconds"` // the length of the time span that the rates cover
	Totals  Totals  `json:"totals"`

	Realms     []RealmRow     `json:"realms,omitempty"`
	Procedures []ProcedureRow `json:"procedures,omitempty"`
	Topics     []TopicRow     `json:"topics,omitempty"`
	Sessions   []SessionRow   `json:"sessions,omitempty"`

	// MoreProcedures and MoreTopics are set if a procedure or topic without a row may have had
	// traffic.
	MoreProcedures bool `json:"more_procedures,omitempty"`
	MoreTopics     bool `json:"more_topics,omitempty"`
}

// Totals holds the exact overall figures of a worker, node, realm or cluster.
type Totals struct {
	Sessions     int     `json:"sessions,omitempty"`
	Publications float64 `json:"publications,omitempty"`
	Deliveries   float64 `json:"deliveries,omitempty"` // events sent to subscribers per second
	Calls        float64 `json:"calls,omitempty"`
	Errors       float64 `json:"errors,omitempty"`  // failed calls per second
	Denials      float64 `json:"denials,omitempty"` // denied requests per second
	Dropped      float64 `json:"dropped,omitempty"`
}

// RealmRow is the traffic of a realm, without denials and dropped events.
type RealmRow struct {
	Name string `json:"name"`
	Totals
}

// Key names a procedure or topic.
type Key struct {
	Realm string `json:"realm"`
	URI   string `json:"uri"`
}

func keyOf(realm string, uri []byte) Key { return Key{realm, displayName(uri)} }

// displayName copies a URI from a sketch.Table, and appends an ellipsis if the table has truncated
// it.
func displayName(name []byte) string {
	if len(name) < sketch.MaxNameBytes {
		return string(name)
	}
	return strings.ToValidUTF8(string(name), "") + "…"
}

// TruncateName truncates a name that a client has chosen.
func TruncateName(name string) string {
	if len(name) < sketch.MaxNameBytes {
		return name
	}
	return displayName(wamp.UnsafeBytes(name[:sketch.MaxNameBytes]))
}

// ProcedureRow is the traffic of a procedure, as its callers see it.
type ProcedureRow struct {
	Key
	Calls    float64 `json:"calls"`
	Errors   float64 `json:"errors,omitempty"`
	Timeouts float64 `json:"timeouts,omitempty"`
	Failed   uint64  `json:"failed,omitempty"` // the number of errors during Report.Seconds
	// the rate of each error URI; the rates may add up to less than Errors
	ByError []ErrorRate `json:"by_error,omitempty"`
	Latency Latency     `json:"latency"`
	// Callees is the number of the procedure's callees in the whole cluster.
	Callees  int `json:"callees,omitempty"`
	InFlight int `json:"in_flight,omitempty"` // the number of calls that wait for their response now
	// Estimated is set if the counts may be incomplete, because a table entry was evicted or a
	// merged report was truncated.
	Estimated bool `json:"estimated,omitempty"`

	// Untimed is the number of ended calls that Latency omits, which are the reads and
	// cancellations of resumable calls.
	Untimed uint64 `json:"untimed,omitempty"`
	// the calls of each callee; set only if the procedure has several callees
	ByCallee    []CalleeRow  `json:"by_callee,omitempty"`
	LatestError *LatestError `json:"latest_error,omitempty"`
}

// ErrorRate is the rate of one error.
type ErrorRate struct {
	URI  string  `json:"uri"` // the error URI
	Rate float64 `json:"rate"`
}

// TopicRow is the traffic of a topic.
type TopicRow struct {
	Key
	Publications float64 `json:"publications,omitempty"`
	Deliveries   float64 `json:"deliveries,omitempty"` // events sent to subscribers per second
	Bytes        float64 `json:"bytes,omitempty"`      // published payload bytes per second, each payload counted once
	Subscribers  int     `json:"subscribers,omitempty"`
	// Estimated is set if the counts were sampled or may be incomplete.
	Estimated bool `json:"estimated,omitempty"`

	// Publisher is the topic's last publisher. When rows are merged, it is taken from the row with
	// more publications.
	Publisher Publisher `json:"publisher,omitzero"`
}

// Publisher is a session that has published.
type Publisher struct {
	ID     uint64 `json:"id"`
	Node   string `json:"node"`
	AuthID string `json:"authid,omitempty"` // the publisher's authid; "" if the session has ended
	Agent  string `json:"-"`                // set after the reports are merged
}

// SessionRow is the traffic of a session.
type SessionRow struct {
	ID          uint64  `json:"id"`
	Node        string  `json:"node"`
	Realm       string  `json:"realm"`
	AuthID      string  `json:"authid"`
	AuthRole    string  `json:"authrole"`
	Agent       string  `json:"agent,omitempty"`
	MessagesIn  float64 `json:"messages_in,omitempty"`
	MessagesOut float64 `json:"messages_out,omitempty"`
	BytesIn     float64 `json:"bytes_in,omitempty"`
	BytesOut    float64 `json:"bytes_out,omitempty"`
	Queue       int     `json:"queue,omitempty"` // the bytes in the session's outbox
	// Slow is set if the session is a slow consumer.
	Slow bool `json:"slow,omitempty"`
	// PausedFor is the subscriber for which the session's publications wait, or 0. PausedMillis is
	// how long they have been waiting.
	PausedFor    uint64 `json:"paused_for,omitempty"`
	PausedMillis int64  `json:"paused_ms,omitempty"`
	// PausedProcedures are some of the procedures whose calls wait for such a session, separated by
	// spaces.
	PausedProcedures string `json:"paused_procedures,omitempty"`
	// Dropped is the number of events that did not fit in the session's outbox.
	Dropped uint64 `json:"dropped,omitempty"`
	// Denials is the number of the session's requests that were not authorized.
	Denials uint64 `json:"denials,omitempty"`
	// DeniedAction and DeniedURI describe the session's last denied request.
	DeniedAction string `json:"denied_action,omitempty"`
	DeniedURI    string `json:"denied_uri,omitempty"`
	// AuthorizerFailed is true if that request was denied because the authorizer made no decision.
	AuthorizerFailed bool `json:"authorizer_failed,omitempty"`
	ClosedFor        int  `json:"closed_for,omitempty"` // seconds since the session ended, at least 1; 0 if it is open
	// Estimated is set if the outgoing rates are based on a sample of the events.
	Estimated bool `json:"estimated,omitempty"`
}

// Report returns the totals, the realms, all tracked URIs and the recently closed sessions. The
// worker adds the data that the meter does not have: open sessions, callees and subscribers.
func (m *Meter) Report(q *Query, now int64) Report {
	m.StartPeriodIfDue(now)
	m.flushAllPendingCounts()

	seconds := m.clock.measuredSeconds(now)
	rate := func(n uint64) float64 { return float64(n) / seconds }
	r := Report{
		Seconds:        seconds,
		MoreProcedures: m.proceduresEvictedRecently.affectsRecentPeriods(&m.clock),
		MoreTopics:     m.topicsEvictedRecently.affectsRecentPeriods(&m.clock),
		Totals: Totals{
			Denials: rate(m.denialCounts[0] + m.denialCounts[1] + m.denialCounts[2]),
			Dropped: rate(m.droppedEventCounts[0] + m.droppedEventCounts[1] + m.droppedEventCounts[2]),
		},
	}

	for _, realm := range m.countsByRealm {
		if realm == nil {
			continue
		}
		c := realm.total()
		t := Totals{
			Publications: rate(c.publications),
			Deliveries:   rate(c.deliveries),
			Calls:        rate(c.calls),
			Errors:       rate(c.errors),
		}
		r.Totals.add(&t)
		if q.Wants(realm.name) && c != (realmCounts{}) {
			r.Realms = append(r.Realms, RealmRow{realm.name, t})
		}
	}

	callees := m.callees.takeRows()
	for e := range m.procedures.All {
		if !q.Wants(e.Scope()) {
			continue
		}
		row := m.procedureRow(e, seconds)
		row.ByCallee = callees[e.Handle()]
		if q.LatestErrors {
			row.LatestError = e.Value.lastFailure.toLatestError(now)
		}
		r.Procedures = append(r.Procedures, row)
	}

	for e := range m.topics.All {
		if q.Wants(e.Scope()) && e.Value.counts != (recentPeriods[TopicCounts]{}) {
			r.Topics = append(r.Topics, m.topicRow(e, seconds))
		}
	}

	for _, c := range m.closedSessions {
		isRecent := now-c.closedAt < int64(ClosedSessionListedFor)
		if isRecent && q.Wants(c.row.Realm) && (q.Session == 0 || q.Session == c.row.ID) {
			c.row.ClosedFor = int(secondsSince(c.closedAt, now))
			r.Sessions = append(r.Sessions, c.row)
		}
	}
	return r
}
