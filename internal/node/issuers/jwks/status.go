//go:build !slim

package jwks

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"
)

// maxRetryAfter limits the pause that a server can request, because new and withdrawn keys go
// unnoticed during it.
const maxRetryAfter = time.Minute

// statusError is a response with a status other than 200.
type statusError struct {
	status     int
	retryAfter time.Duration // 0 if the server has requested no pause
}

func (e *statusError) Error() string {
	return fmt.Sprintf("the server responded with status %d %s", e.status, http.StatusText(e.status))
}

// retryAfter returns the pause that a Retry-After header requests (RFC 9110, section 10.2.3), up to
// maxRetryAfter. A date is compared with the server's own clock if the response has a Date header.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}

	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil {
		now = date
	}
	return min(max(until.Sub(now), 0), maxRetryAfter)
}
