package hook

import "kleeblatt/internal/auth"

// Installed is one worker's instance of a hook, with its configuration.
type Installed struct {
	Name   string
	Hook   Hook
	Realms []string // the realm names and templates that the hook applies to; nil: all
	// URIs selects the topics and procedures that the hook applies to. A URI is selected if these
	// rules allow publishing to it, even if the message is a call. nil selects all URIs.
	URIs       *auth.Rules
	Open       bool         // fail open: a message passes if the hook fails on it
	ReportOnly bool         // the hook's verdicts are counted and logged, but not enforced
	Clock      func() int64 // the nanosecond clock that times the hook; nil if it is not timed
	Counts     *Counts      // the hook's counters, which only the worker may access
}

// Counts counts the calls of a hook and their outcomes.
type Counts struct {
	Calls, Refused, Dropped, Replaced, Failed uint64
	Time                                      int64 // the total time spent in the hook, in nanoseconds
}
