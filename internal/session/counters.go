package session

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Counters are a worker's metrics. The fields up to SlowSessions are gauges; the rest count since
// the worker's start.
type Counters struct {
	Sessions           int
	Subscriptions      int // distinct subscriptions with a subscriber on this worker
	Registrations      int // the registrations that this worker's sessions hold
	CallsPending       int // calls whose caller is on this worker
	InvocationsPending int // calls whose callee is on this worker
	// invocations whose call has ended, and whose handler still holds a place of concurrency
	InvocationsAbandoned int
	// congested sessions that read less than their min_read_rate, or whose senders have stopped
	// waiting
	SlowSessions int

	Received   [wamp.MessageTypeBound]uint64 // client messages that could be parsed, by type
	Sent       uint64                        // messages passed to connections, including events
	Published  uint64                        // publications that this worker has accepted
	Events     uint64                        // EVENTs passed to connections
	Calls      uint64                        // calls that this worker's sessions have made
	Posts      uint64                        // frames sent to other workers of this node
	Violations uint64                        // sessions ended for a protocol violation

	// NotAuthorized counts the requests that a role's rules denied, by action, including
	// unacknowledged publications.
	NotAuthorized [auth.NumActions]uint64
	// Denied counts the logins that were refused for a wrong identity or credential.
	Denied     uint64
	Callouts   uint64 // auth callouts: calls to authenticators and authorizers
	Unanswered uint64 // auth callouts that got no usable response
	// RechecksFailed counts the grants that could not be authorized again, because the authorizer
	// failed.
	RechecksFailed  uint64
	Crowded         uint64 // logins that a session limit has refused
	OldSecretLogins uint64 // logins with the second password or ticket of a user
	Throttled       uint64 // times that a session was paused for exceeding its rate
	RateClosed      uint64 // sessions closed for exceeding their rate

	// Oversized counts the messages that were refused, or lost their payload, because they exceeded
	// the role's size limit or were nested too deeply.
	Oversized      uint64
	EventsTooLarge uint64 // events not sent because they exceed the receiver's maximum message size
	// EventsUncarriable counts the events that were not sent because the receiver's serializer
	// cannot represent the payload.
	EventsUncarriable uint64
	EventsQuarantined uint64 // events not sent because the subscription had to be authorized again
	UnreadDropped     uint64 // messages that were waiting when their connection was reset, and were not handled
	EventsRetained    uint64 // retained events sent to new subscribers; included in Events

	// events that waited for a background payload conversion; each is later also counted as sent or
	// not sent
	EventsDeferred  uint64
	EventsDropped   uint64                    // events dropped because the receiver's outbox was full (policy drop)
	SlowClosed      uint64                    // sessions closed for a full outbox
	RepliesLate     uint64                    // responses to calls that had already ended
	ProgressLate    uint64                    // chunks of progressive calls that had already ended
	Rerouted        uint64                    // calls that a callee returned as unavailable
	Skipped         uint64                    // times that a call has skipped a failing callee
	Failed          [numFailureReasons]uint64 // calls that the router ended with an error, by reason
	BadFrames       uint64                    // frames that could not be parsed
	HistoryTooLarge uint64                    // publications that were too large for a history

	// The checks of a topic's subscribers that were skipped for lack of memory. Those that involve
	// a testament are counted separately.
	RetainedUnchecked, TestamentsUnchecked uint64

	Testaments uint64 // testaments published, of this worker's sessions or of a lost node's
	Pauses     uint64 // times that reading from a session was paused
	// times that a publisher was paused because the event loop could not write its events fast
	// enough
	OverloadPauses uint64
	// StuckNodes counts how often a node's full link made no progress, so that publishers stopped
	// waiting for it.
	StuckNodes uint64
	// NearWaitTimeouts counts the waits for near peers, or for a session's subscriptions, that have
	// ended by a limit of time or memory.
	NearWaitTimeouts uint64

	CallErrors [numErrorSources]uint64 // calls of this worker's sessions that ended in an error

	Limited route.LimitCounts // requests that a limit has refused; see LimitsReached
	// ConfirmationTimeouts counts the kept subscriptions that have waited for
	// eventstore.SubscriptionStartTimeout.
	ConfirmationTimeouts uint64
	LocalStarts          uint64 // the starts of kept subscriptions that needed no new confirmation
	// EarlyReads counts the history reads that began before their confirmations, and RepeatedReads
	// those that did not suffice.
	EarlyReads, RepeatedReads uint64

	CallTimes DurationHistogram // the times from a CALL to its RESULT or ERROR
	JoinTimes DurationHistogram // the times from HELLO to WELCOME
	// the counters by realm index; the last entry sums all further realms
	Realms [MaxRealmsWithOwnCounters + 1]RealmStats
}

// CallFailureReason is a reason for which the router itself ends a call.
type CallFailureReason uint8

const (
	FailedNoProcedure CallFailureReason = iota // the procedure is not registered
	FailedBusy                                 // all callees are at their concurrency limit, or unavailable
	FailedTimeout                              // the caller's timeout has expired
	FailedNodeLost                             // the callee's node cannot be reached
	FailedCalleeLeft                           // the callee's session has ended; counted on the callee's worker
	numFailureReasons
)

// CallFailureReasonNames holds the name of each CallFailureReason in metrics.
var CallFailureReasonNames = [numFailureReasons]string{
	"no_such_procedure", "busy", "timeout", "node_lost", "callee_left",
}

// ErrorSource distinguishes the errors that a callee has returned from those that the router has
// generated.
type ErrorSource uint8

const (
	FromCallee ErrorSource = iota
	FromRouter
	numErrorSources
)

// ErrorSourceNames holds the name of each ErrorSource in metrics.
var ErrorSourceNames = [numErrorSources]string{"callee", "router"}
