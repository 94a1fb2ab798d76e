package traffic

import (
	"strings"
	"time"

	"kleeblatt/internal/session/traffic/sketch"
)

const (
	// MaxErrorTextBytes bounds the text of a procedure's latest error.
	MaxErrorTextBytes = 512
	// maxLatestErrorAge is how long a procedure's latest error is reported, if the procedure stays
	// in use.
	maxLatestErrorAge = 5 * time.Minute
)

// CallFailure describes a call that has ended in an error. The meter copies URI and Text.
type CallFailure struct {
	At           int64
	URI, Text    string
	Caller       uint64
	CallerAuthID string
	Callee       Callee // the callee of the failed call; zero if no callee has accepted it
}

// latestFailure stores a procedure's latest CallFailure in buffers that are reused.
type latestFailure struct {
	failedAt     int64
	uri, text    []byte
	caller       uint64 // the caller's session id; 0 if no failure is stored
	callerAuthID string
	callee       Callee
}

func (l *latestFailure) set(f *CallFailure) {
	l.failedAt = f.At
	l.uri = append(l.uri[:0], f.URI[:min(len(f.URI), sketch.MaxNameBytes)]...)
	l.text = append(l.text[:0], f.Text[:min(len(f.Text), MaxErrorTextBytes+1)]...)
	l.caller = f.Caller
	l.callerAuthID = f.CallerAuthID
	l.callee = f.Callee
}

// LatestError is the last error of a procedure. Its text may contain a part of the application's
// data.
type LatestError struct {
	Age    time.Duration `json:"age"` // the time since the call failed
	URI    string        `json:"uri"` // the error URI
	Text   string        `json:"text,omitempty"`
	Caller SessionRef    `json:"caller"`
	Callee SessionRef    `json:"callee,omitzero"`
}

func (l *latestFailure) toLatestError(now int64) *LatestError {
	age := max(time.Duration(now-l.failedAt), 0)
	if l.caller == 0 || age > maxLatestErrorAge {
		return nil
	}
	return &LatestError{
		Age: age, URI: displayName(l.uri), Text: clipErrorText(string(l.text)),
		Caller: SessionRef{ID: l.caller, AuthID: TruncateName(l.callerAuthID)},
		Callee: SessionRef{ID: l.callee.Session, NodeSlot: l.callee.Node},
	}
}

func clipErrorText(text string) string {
	if len(text) <= MaxErrorTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:MaxErrorTextBytes-len("…")], "") + "…"
}
