package peer

import (
	"errors"
	"time"

	"kleeblatt/internal/route/wire"
)

const (
	// RetryDelay is the pause after a failed request, in nanoseconds.
	RetryDelay = int64(250 * time.Millisecond)
	// longestRetryDelay ends the doubling of that pause while a peer keeps rejecting a request.
	longestRetryDelay = 8 * RetryDelay
)

// Caller sends requests. Its methods are those of the cluster loop.
type Caller interface {
	Now() int64
	Call(to string, kind wire.RequestKind, body []byte, timeout time.Duration, done func(response []byte, err error))
}

// Retrier paces an exchange that is repeated until it succeeds, with one attempt in flight at a
// time. Its owner decides whether the exchange is needed. The zero value is due at once.
type Retrier struct {
	attempt    uint64
	isInFlight bool
	notBefore  int64
	backoff    int64 // the pause after the last of consecutive rejections, or 0
}

// IsInFlight reports whether an attempt has begun and not ended.
func (r *Retrier) IsInFlight() bool { return r.isInFlight }

// DueAt returns when the next attempt may begin, or 0 while one is in flight.
func (r *Retrier) DueAt() int64 {
	if r.isInFlight {
		return 0
	}
	return max(r.notBefore, 1)
}

// IsDue reports whether the next attempt may begin.
func (r *Retrier) IsDue(now int64) bool { return !r.isInFlight && now >= r.notBefore }

// Postpone lets no attempt begin before a time.
func (r *Retrier) Postpone(until int64) { r.notBefore = max(r.notBefore, until) }

// Reset abandons the attempt in flight and ends the pause, because both concern an earlier link or
// state.
func (r *Retrier) Reset() { *r = Retrier{attempt: r.attempt + 1} }

// Begin starts an attempt that consists of several requests, and returns the argument for End.
func (r *Retrier) Begin() (attempt uint64) {
	r.attempt++
	r.isInFlight = true
	return r.attempt
}

// End ends an attempt. It returns false if Reset has abandoned it, so that its result must not be
// used.
//
// The pause grows only while the peer itself rejects the attempts. A link has a backoff of its own.
func (r *Retrier) End(attempt uint64, now int64, err error) (isCurrent bool) {
	if attempt != r.attempt {
		return false
	}

	r.isInFlight = false
	if IsRejection(err) {
		r.backoff = min(max(2*r.backoff, RetryDelay), longestRetryDelay)
	} else {
		r.backoff = 0
	}
	if err != nil {
		r.Postpone(now + max(r.backoff, RetryDelay))
	}
	return true
}

// Call makes an attempt that consists of one request. Unless Reset abandons it, it passes the
// outcome to apply, which returns false if it cannot use the response.
func (r *Retrier) Call(
	c Caller,
	to string,
	kind wire.RequestKind,
	body []byte,
	timeout time.Duration,
	apply func(response []byte, err error) (isValid bool),
) {
	attempt := r.Begin()
	c.Call(to, kind, body, timeout, func(response []byte, err error) {
		if attempt == r.attempt && !apply(response, err) && err == nil {
			err = wire.ErrInvalidResponse
		}
		r.End(attempt, c.Now(), err)
	})
}

// IsRejection reports whether a request has failed although the peer has responded.
func IsRejection(err error) bool {
	return errors.Is(err, wire.ErrUnknownRequest) || errors.Is(err, wire.ErrRequestRefused) ||
		errors.Is(err, wire.ErrInvalidResponse)
}
