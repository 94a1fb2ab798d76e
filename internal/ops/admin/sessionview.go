package admin

import "time"

// SessionDetail is the response of GET /session?id=ID. The status is 404 if no node that responded
// has the session.
type SessionDetail struct {
	ID         uint64    `json:"id,string"`  // the session ID
	Node       string    `json:"node"`       // the node that holds the connection
	Realm      string    `json:"realm"`      // the realm that the session has joined
	AuthID     string    `json:"authid"`     // the user
	AuthRole   string    `json:"authrole"`   // the user's role
	Peer       string    `json:"peer"`       // the client's address
	Transport  string    `json:"transport"`  // the kind of connection, such as "websocket tls"
	Serializer string    `json:"serializer"` // json, msgpack or cbor
	Since      time.Time `json:"since"`      // when the session joined
	Queue      int       `json:"queue"`      // bytes that the client has not read yet

	Agent string `json:"agent,omitempty"` // the name that the client has given its program in HELLO
	// the session has logged in with a password or ticket that is no longer its user's first one
	UsesOldSecret bool `json:"old_secret,omitempty"`

	Token *SessionToken `json:"token,omitempty"` // the session's JSON Web Token; absent if it did not log in with one

	// up to 1,000 of the session's subscriptions, sorted by URI
	Subscriptions []Subscription `json:"subscriptions"`
	// the number of subscriptions, including those that are not listed
	SubscriptionsTotal int `json:"subscriptions_total"`
	// up to 1,000 of the session's registrations, sorted by URI
	Registrations []Registration `json:"registrations"`
	// the number of registrations, including those that are not listed
	RegistrationsTotal int `json:"registrations_total"`
	// the session's last few denied requests, newest first
	Denials []Denial `json:"denials"`
	// the number of denied requests since the session joined
	DenialsTotal uint64 `json:"denials_total"`
}

// SessionToken describes the token of a session's login or last renewal.
type SessionToken struct {
	Issuer string `json:"issuer"` // the token's iss claim, or ""
	// the token's exp claim; the session ends at this time plus the leeway that is configured for
	// the issuer
	Expires time.Time `json:"expires"`
}

// Subscription is a subscription of a session.
type Subscription struct {
	URI   string `json:"uri"`   // the topic or pattern
	Match string `json:"match"` // exact, prefix or wildcard
	// the subscription's x_newest option: the minimum interval between two events of a topic, in
	// milliseconds
	NewestMS int64 `json:"newest_ms,omitempty"`
	// the subscription uses x_presence, so it receives changes of the topic's members instead of
	// publications
	Presence bool `json:"presence,omitempty"`
}

// Registration is a registration of a session.
type Registration struct {
	URI    string `json:"uri"`    // the procedure or pattern
	Match  string `json:"match"`  // exact, prefix or wildcard
	Invoke string `json:"invoke"` // the invocation policy
	// the handlers that hold a place of concurrency although their calls have ended
	Abandoned int  `json:"abandoned,omitempty"`
	Skipped   bool `json:"skipped,omitempty"` // calls skip this callee, because it fails
}

// Denial is a request that the router has denied, once or repeatedly.
type Denial struct {
	At     time.Time `json:"at"`     // when the request was last denied
	Action string    `json:"action"` // call, register, publish or subscribe
	URI    string    `json:"uri"`    // the procedure, topic or pattern
	Match  string    `json:"match"`  // exact, prefix or wildcard
	Rule   string    `json:"rule"`   // a readable description of the rule, authorizer or plugin that denied the request
	Count  uint64    `json:"count"`  // how often the request was denied
}

// Verdicts holds the session diagnoses that GET /explain adds to its response if the query has
// user=NAME or session=ID. If the query has no realm parameter, each session is checked in its own
// realm, and the response has only these fields.
type Verdicts struct {
	Verdicts []Verdict     `json:"verdicts"`       // one diagnosis for each session, problems first; never empty
	More     bool          `json:"more,omitempty"` // the user has more sessions than are listed
	Missing  []MissingPeer `json:"missing"`        // the nodes whose sessions could not be checked
}

// Verdict explains whether one session receives the events of a topic, or can call a procedure.
type Verdict struct {
	Session uint64   `json:"session,string,omitempty"` // the session ID; absent if no session was found
	Node    string   `json:"node,omitempty"`           // the session's node
	Realm   string   `json:"realm,omitempty"`          // the session's realm
	AuthID  string   `json:"authid,omitempty"`         // the session's user
	Verdict string   `json:"verdict"`                  // one of the Verdict constants
	Text    string   `json:"text"`                     // a readable description of the cause and the remedy
	Notes   []string `json:"notes,omitempty"`          // further problems of the session, in the same form as Text
}

// The values of Verdict.Verdict.
const (
	VerdictNotConnected  = "not_connected"
	VerdictCallee        = "callee" // the session is not subscribed, but has registered the URI as a procedure
	VerdictNotSubscribed = "not_subscribed"
	VerdictDenied        = "denied"
	VerdictFiltered      = "filtered"
	VerdictSlow          = "slow"
	VerdictPartitioned   = "partitioned"
	VerdictWouldReceive  = "would_receive"
	VerdictNoCallee      = "no_callee"
	VerdictWouldCall     = "would_call"
)

// MissingPeer is a node that has not responded to a request.
type MissingPeer struct {
	Node   string `json:"node"`   // the node's name
	Reason string `json:"reason"` // why the node is missing, such as "it is unreachable"
}
