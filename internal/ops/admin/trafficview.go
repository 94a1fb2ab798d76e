package admin

import (
	"strconv"
	"strings"
	"time"
)

// Traffic is the response of /traffic: one sample of the whole cluster. Rates are per second,
// averaged over WindowSeconds. URIs and user names come from clients and may contain any text.
// Lists are never null.
type Traffic struct {
	TrafficSummary
	Findings   []Finding          `json:"findings"`   // the detected problems, the worst first
	Procedures []ProcedureTraffic `json:"procedures"` // the procedures, those with the most calls first
	Topics     []TopicTraffic     `json:"topics"`     // the topics, those with the most publications first
	Sessions   []SessionTraffic   `json:"sessions"`   // the sessions, those with the most messages first
	Realms     []RealmTraffic     `json:"realms"`     // the realms, sorted by name

	// MoreProcedures and MoreTopics are true if a URI that is not listed may have had traffic.
	MoreProcedures bool `json:"more_procedures"`
	MoreTopics     bool `json:"more_topics"`
}

// TrafficSummary is the response of /traffic/nodes. It contains no names of realms, URIs or users.
type TrafficSummary struct {
	At            time.Time     `json:"at"`             // when the sample was taken
	WindowSeconds float64       `json:"window_seconds"` // the longest period over which any node has averaged its rates
	Nodes         []NodeTraffic `json:"nodes"`          // all nodes, including the one that responds, sorted by name
	Total         TrafficRates  `json:"total"`          // the sum of the rates of the nodes that have responded

	// ShortestWindowSeconds is the shortest period over which any node has averaged its rates. The
	// nodes' periods can differ, for example after a node's process was suspended.
	ShortestWindowSeconds float64 `json:"shortest_window_seconds"`
}

// NodeTraffic is the traffic of one node's clients, in all realms.
type NodeTraffic struct {
	Name    string `json:"name"`
	Missing string `json:"missing"` // why the node's figures are absent, or ""
	TrafficRates
}

// TrafficRates are the total rates of a node or of the cluster. They come from exact counts, not
// from estimates.
type TrafficRates struct {
	Sessions     int     `json:"sessions"`           // the number of sessions that are open now
	Publications float64 `json:"publications_per_s"` // publications accepted from clients, per second
	Deliveries   float64 `json:"deliveries_per_s"`   // events sent to subscribers
	Calls        float64 `json:"calls_per_s"`        // calls accepted from clients, per second
	// calls per second that ended in an error from the callee or the router
	Errors  float64 `json:"errors_per_s"`
	Denials float64 `json:"denials_per_s"` // requests that a role's rules or an authorizer denied
	Dropped float64 `json:"dropped_per_s"` // events dropped because a subscriber's queue was full
}

// The values of Finding.Kind.
const (
	FindingFailingProcedure = "failing_procedure"
	FindingSlowConsumer     = "slow_consumer"
	FindingSlowProcedure    = "slow_procedure"
	FindingDenied           = "denied"
	FindingHotTopic         = "hot_topic"
)

// Finding is a detected problem with a procedure, topic or session. The same Traffic response lists
// the statistics of that procedure, topic or session.
type Finding struct {
	Kind    string `json:"kind"`
	Text    string `json:"text"` // one sentence that names the subject and the figures
	Realm   string `json:"realm"`
	URI     string `json:"uri"`     // the affected procedure or topic, or ""
	Session string `json:"session"` // the ID of the session or callee, or ""

	// Ordinary is true for a denial that was decided, and not caused by a failing authorizer. It
	// needs no attention.
	Ordinary bool `json:"ordinary,omitempty"`

	LatestError *LatestError `json:"latest_error,omitempty"` // the latest error, if the problem is a failing procedure
}

// LatestError is the last error of a procedure. It is present only for requests with full access.
type LatestError struct {
	At     time.Time  `json:"at"`   // when the error occurred
	URI    string     `json:"uri"`  // the error URI
	Text   string     `json:"text"` // the beginning of the error's only argument, or of its payload as JSON
	Caller SessionRef `json:"caller"`
	Callee SessionRef `json:"callee,omitzero"` // the callee of the failed call; absent if no callee has accepted it
}

// ProcedureTraffic describes the calls of one procedure URI, measured at the callers' nodes.
type ProcedureTraffic struct {
	Realm     string      `json:"realm"`
	URI       string      `json:"uri"`
	Calls     float64     `json:"calls_per_s"`
	Errors    float64     `json:"errors_per_s"`   // failed calls per second, including timeouts
	Timeouts  float64     `json:"timeouts_per_s"` // calls that ended in wamp.error.timeout
	ErrorURIs []ErrorRate `json:"errors"`         // the rate of each error URI, the most frequent first
	// the median time from CALL to the final response; 0 if no call has ended
	P50 float64 `json:"p50_ms"`
	P99 float64 `json:"p99_ms"` // the 99th percentile of the time from CALL to the final response
	// the number of callees in the cluster for the registration that the URI matches
	Callees   int  `json:"callees"`
	InFlight  int  `json:"in_flight"` // calls that wait for their response now
	Estimated bool `json:"estimated"` // the figures may be incomplete or extrapolated

	// the figures of each callee if there are several, the most failing and the slowest first
	ByCallee    []CalleeTraffic `json:"by_callee,omitempty"`
	LatestError *LatestError    `json:"latest_error,omitempty"`
}

// CalleeTraffic counts the recent calls that one callee has received. An entry with the session ID
// 0 is the sum of all callees that are not listed individually.
type CalleeTraffic struct {
	SessionRef
	Calls  uint64 `json:"calls"`
	Failed uint64 `json:"failed"`
	// the mean duration of the calls that have not failed, including long ones still in flight
	MeanMillis float64 `json:"mean_ms"`
}

// ErrorRate is the rate of calls that ended in one error.
type ErrorRate struct {
	URI  string  `json:"uri"` // the error URI; "" stands for all errors that are not listed
	Rate float64 `json:"per_s"`
}

// TopicTraffic describes the publications to one topic.
type TopicTraffic struct {
	Realm        string  `json:"realm"`
	URI          string  `json:"uri"`
	Publications float64 `json:"publications_per_s"`
	Deliveries   float64 `json:"deliveries_per_s"` // events sent to subscribers per second
	Bytes        float64 `json:"bytes_per_s"`      // published payload bytes per second, each payload counted once
	// the number of subscribers in the cluster, including those of matching patterns
	Subscribers int  `json:"subscribers"`
	Estimated   bool `json:"estimated"` // the figures may be incomplete or extrapolated

	// the latest publisher; if several workers or nodes have publishers, the latest on one of them
	LastPublisher SessionRef `json:"last_publisher,omitzero"`
}

// SessionRef names a publisher, caller or callee.
type SessionRef struct {
	ID   uint64 `json:"id,string"`
	Node string `json:"node"`
	// the session's user; "" if the session has ended, or its node does not replicate its sessions
	// to other nodes' directories
	AuthID string `json:"authid"`
	Agent  string `json:"agent,omitempty"` // the session's program; "" if it is unknown
}

// UserAndProgram returns an authid with the agent of its session, as in backend[orders/2.0]. It
// omits the default agents of kleeblatt's clients, which name no program.
func UserAndProgram(authID, agent string) string {
	if agent == "" || strings.HasPrefix(agent, "kleeblatt") {
		return authID
	}
	return authID + "[" + agent + "]"
}

// String returns the user, its program, the session and the node.
func (s SessionRef) String() string {
	session := "session " + strconv.FormatUint(s.ID, 10)
	if s.Node != "" {
		session += " on " + s.Node
	}
	if s.AuthID == "" {
		return session
	}
	return UserAndProgram(s.AuthID, s.Agent) + " (" + session + ")"
}

// SessionTraffic describes one session. "In" is from the client to the router.
type SessionTraffic struct {
	ID          uint64  `json:"id,string"`
	Node        string  `json:"node"`
	Realm       string  `json:"realm"`
	AuthID      string  `json:"authid"`
	AuthRole    string  `json:"authrole"`
	Agent       string  `json:"agent,omitempty"` // the name that the client has given its program in HELLO
	MessagesIn  float64 `json:"messages_in_per_s"`
	MessagesOut float64 `json:"messages_out_per_s"`
	BytesIn     float64 `json:"bytes_in_per_s"`
	BytesOut    float64 `json:"bytes_out_per_s"`
	QueueBytes  int     `json:"queue_bytes"` // the bytes that wait for the client to read them
	Slow        bool    `json:"slow"`        // the client does not keep up with its messages
	Dropped     uint64  `json:"dropped"`     // events dropped since the session opened
	Denials     uint64  `json:"denials"`     // requests denied since the session opened
	// the session was slow or had a request denied, and has ended in the last five minutes
	Closed    bool `json:"closed"`
	Estimated bool `json:"estimated"` // the rates are extrapolated from a sample
}

// RealmTraffic is the traffic of one realm in the cluster.
type RealmTraffic struct {
	Name         string  `json:"name"`
	Sessions     int     `json:"sessions"`
	Publications float64 `json:"publications_per_s"`
	Deliveries   float64 `json:"deliveries_per_s"` // events sent to subscribers per second
	Calls        float64 `json:"calls_per_s"`
	Errors       float64 `json:"errors_per_s"` // failed calls per second
}
