package backend

import (
	"fmt"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// failureSource specifies what has made a call fail.
type failureSource uint8

const (
	byRequest  failureSource = iota // the caller or an operator; this is not reported
	byOverload                      // the entry's limits
	byBackend
)

// failure is the reason why a call has no valid response.
type failure struct {
	source   failureSource
	errorURI string
	text     string // for the caller
	cause    string // for operators
}

const (
	busyText = "its backend is busy, and the call was not sent; try again later"
	// More concurrent requests would make an overloaded backend even slower.
	busyAdvice = "; speed up the backend, give it more workers, or cache its decisions"
)

var (
	queueFull = &failure{
		byOverload, wamp.ErrUnavailable, busyText, "the queue, or a user's share of it, is full" + busyAdvice,
	}
	expiredInQueue = &failure{byOverload, wamp.ErrUnavailable, busyText, "calls expire in the queue" + busyAdvice}
	entryRemoved   = &failure{
		byRequest, wamp.ErrUnavailable, "its backend was removed, and the call was not sent",
		"a reload has removed the entry",
	}
	canceled       = &failure{byRequest, wamp.ErrCanceled, "it was canceled, and may have run", "the call was canceled"}
	callerTimedOut = &failure{
		byRequest, wamp.ErrTimeout, "options.timeout has expired; the call may have run",
		"the caller's timeout has expired",
	}

	callerTimedOutInQueue = &failure{byRequest, wamp.ErrTimeout, busyText, callerTimedOut.cause}
)

func unreachable(cause string) *failure {
	return &failure{
		byBackend, wamp.ErrUnavailable, "its backend is unreachable, and the call was not sent; try again later", cause,
	}
}

func timedOut(timeout time.Duration) *failure {
	return &failure{
		byBackend, wamp.ErrTimeout, "its backend did not respond in time; the call may have run",
		fmt.Sprint("no response within the timeout of ", timeout),
	}
}

func invalidResponse(cause string) *failure {
	return &failure{
		byBackend, wamp.ErrCanceled,
		"its backend gave no valid response; the call may have run, and the node's log has the cause", cause,
	}
}

func invalidArguments(err error) *failure {
	text := "its arguments cannot be sent as JSON: " + err.Error()
	return &failure{byRequest, wamp.ErrInvalidArgument, text, text}
}

// isInvalidResponse reports whether the backend has taken the request and ended it.
func (f *failure) isInvalidResponse() bool {
	return f.source == byBackend && f.errorURI == wamp.ErrCanceled
}

// response returns the failure as the outcome of a call to the named backend.
func (f *failure) response(backend string) route.HTTPResponse {
	return route.HTTPResponse{ErrorURI: f.errorURI, FailureText: f.text, FailureCause: backend + ": " + f.cause}
}

const (
	// failureReportTime is how long Client.Failures reports a failure. It spans several evaluations
	// of the alarms.
	failureReportTime = 10 * time.Second
	// failureDescribeTime is how long Client.Describe mentions a failure.
	failureDescribeTime = 10 * time.Minute

	// The minimum times between an endpoint's log messages.
	newCauseLogInterval  = time.Second
	sameCauseLogInterval = time.Minute
)

// health is the latest failure of an endpoint.
type health struct {
	url          string // without the query, which may be confidential
	cause        string
	failedAt     time.Time
	hasRecovered bool // a call has succeeded since failedAt

	backendFailedAt time.Time
	loggedAt        time.Time
	loggedCause     string
	unloggedCount   int
}

// recordFailure returns the number of failures to log now, or 0 if it is too early for another
// message.
func (h *health) recordFailure(now time.Time, f *failure) (countToLog int) {
	if f.source == byBackend {
		h.backendFailedAt = now
	}

	// A failing backend also fills the queue, which must not hide the original cause.
	if f.source == byBackend || now.Sub(h.backendFailedAt) > failureReportTime {
		h.cause = f.cause
	}

	h.failedAt = now
	h.hasRecovered = false
	h.unloggedCount++

	elapsed := now.Sub(h.loggedAt)
	if elapsed < newCauseLogInterval || (elapsed < sameCauseLogInterval && h.cause == h.loggedCause) {
		return 0
	}

	h.loggedAt = now
	h.loggedCause = h.cause
	countToLog = h.unloggedCount
	h.unloggedCount = 0
	return countToLog
}

func (h *health) hasFailedWithin(now time.Time, d time.Duration) bool { return now.Sub(h.failedAt) < d }

func (h *health) describe(now time.Time) string {
	if !h.hasFailedWithin(now, failureDescribeTime) {
		return h.url
	}

	text := fmt.Sprintf("%s, which failed %v ago (%s)", h.url, now.Sub(h.failedAt).Round(time.Second), h.cause)
	if h.hasRecovered {
		text += " and has responded since"
	}
	return text
}
