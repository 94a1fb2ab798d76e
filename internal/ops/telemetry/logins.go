package telemetry

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/logsample"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

const (
	// loginFailureWindow is how long a failed login counts.
	loginFailureWindow = time.Minute
	// loginSampleSize is the number of addresses after which LoginFailures starts a new sample.
	loginSampleSize = 1024
)

// LoginFailures holds the last failed login of each client address, so that one client counts once
// however often it tries. The zero value is ready to use, and it is safe for concurrent use.
type LoginFailures struct {
	mu        sync.Mutex
	byAddress map[netip.Addr]*loginFailure
	lastCheck loginCheck
}

// loginCheck holds the arguments of a call of Summarize.
type loginCheck struct {
	at        time.Time
	succeeded uint64
}

type loginFailure struct {
	reason, text string
	after        loginCheck // the check that preceded the failure
}

func (l *LoginFailures) record(address netip.Addr, e *session.End) {
	if l == nil || e.Cause == session.EndAborted || e.Reason == wamp.CloseSystemShutdown {
		return
	}
	// Visitors who are not logged in to an embedding program are no sign of a fault.
	if e.Reason == wamp.ErrRevoked && e.Untold {
		return
	}

	if address.Is6() { // one client can have a whole network
		address = netip.PrefixFrom(address, 64).Masked().Addr()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byAddress == nil {
		l.byAddress = map[netip.Addr]*loginFailure{}
	}
	if earlier := l.byAddress[address]; earlier != nil && e.Text == auth.ThrottledRefusal.Text {
		earlier.after = l.lastCheck // throttling is an effect of the earlier cause
	} else if len(l.byAddress) < loginSampleSize {
		l.byAddress[address] = &loginFailure{
			reason: strings.Clone(e.Reason),
			text:   strings.Clone(logsample.Truncate(e.Text, maxCauseTextBytes)),
			after:  l.lastCheck,
		}
	}
}

// Summarize describes the recent logins. succeeded is the number of successful ones since the node
// started.
func (l *LoginFailures) Summarize(now time.Time, succeeded uint64) alarm.Logins {
	l.mu.Lock()
	l.lastCheck = loginCheck{now, succeeded}
	maps.DeleteFunc(l.byAddress, func(_ netip.Addr, f *loginFailure) bool {
		return now.Sub(f.after.at) > loginFailureWindow
	})
	failures := slices.Collect(maps.Values(l.byAddress))

	s := alarm.Logins{FailedAddresses: len(failures)}
	for _, f := range failures {
		s.Succeeded = max(s.Succeeded, succeeded-min(f.after.succeeded, succeeded))
	}
	if len(failures) == loginSampleSize {
		clear(l.byAddress)
	}
	l.mu.Unlock()

	if s.AreFailing() {
		s.Cause = commonCause(failures)
	}
	return s
}

// clientDetails matches the parts of a failure's text that differ between clients: a token's
// claims, quoted values and times.
var clientDetails = regexp.MustCompile(`\bsub .*|"(\\.|[^"\\])*"?|\d{4}-\d\d-\d\d[^,]*`)

// commonCause returns the most frequent cause. Alarms need no admin token, so it uses a text only
// if a quarter of the addresses share it, and otherwise only the error's URI.
func commonCause(failures []*loginFailure) string {
	causes := map[string]int{}
	reasons := map[string]int{}
	for _, f := range failures {
		causes[strings.TrimSuffix(clientDetails.ReplaceAllString(f.text, "…"), ": …")]++
		reasons[f.reason]++
	}

	if cause := mostFrequent(causes); cause != "" && 4*causes[cause] >= len(failures) {
		return cause
	}
	return mostFrequent(reasons)
}

func mostFrequent(counts map[string]int) string {
	return slices.MaxFunc(slices.Sorted(maps.Keys(counts)), func(a, b string) int { return counts[a] - counts[b] })
}

func (s *Sample) successfulLogins() (n uint64) {
	for i := range s.Workers {
		for _, count := range s.Workers[i].JoinTimes.Counts {
			n += count
		}
	}
	return n
}
