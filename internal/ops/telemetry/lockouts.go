package telemetry

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

const (
	// lockoutDelay is how long a user must have had failed logins, and no session.
	lockoutDelay = 45 * time.Second
	// Fewer failures, or a shorter burst, may be typing mistakes.
	minLockoutFailures = 3
	minLockoutSpan     = 15 * time.Second
	// lockoutExpiry is how long failures count after the last one. It covers a job that runs once a
	// minute.
	lockoutExpiry = 90 * time.Second
)

// UserActivity describes a user's sessions in the cluster.
type UserActivity struct {
	HasSession   bool
	EndedSession uint64 // the id of a session that has ended recently, or 0
}

// Lockouts finds the configured users who cannot log in. It tracks no other names, so the
// configuration bounds its size. The zero value is ready to use, and it is safe for concurrent use.
type Lockouts struct {
	// QueryActivity must be set before the first user. It is called only while logins fail.
	QueryActivity func(authIDs map[string]bool) map[string]UserActivity

	mu         sync.Mutex
	configured map[string]bool
	failing    map[string]*failingUser
	checkedAt  time.Time // the time of the last check, which dates the failures
}

type failingUser struct {
	failures                  int
	firstFailure, lastFailure time.Time
	activity                  UserActivity // at the last check
	idleSessionEndedAt        time.Time    // when the bridge last closed a session that it had cached
}

// SetUsers sets the authids of the configured users.
func (l *Lockouts) SetUsers(authIDs map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.configured = authIDs
}

// recordEnd records a failed login, or the end of a session.
func (l *Lockouts) recordEnd(e *session.End, c *Client, now int64) {
	isFailure := e.Session == 0 && e.Cause != session.EndAborted && e.Reason != wamp.CloseSystemShutdown
	lasted := time.Duration(now - int64(c.connectedAtDeciseconds)*tenthOfSecond)
	// Only the bridge's connections suppress failures.
	wasIdle := e.Session != 0 && c.suppressLoginFailures && lasted >= auth.BridgeIdleTimeout
	if l == nil || (!isFailure && !wasIdle) {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	u := l.failing[e.AuthID]
	if wasIdle && u != nil {
		u.idleSessionEndedAt = l.checkedAt
	}
	if !isFailure || !l.configured[e.AuthID] {
		return
	}

	if u == nil {
		if l.failing == nil {
			l.failing = map[string]*failingUser{}
		}
		u = new(failingUser)
		l.failing[strings.Clone(e.AuthID)] = u
	}
	if u.failures == 0 {
		u.firstFailure = l.checkedAt
	}
	u.failures++
	u.lastFailure = l.checkedAt
}

// check returns the users who are locked out, in sorted order.
func (l *Lockouts) check(now time.Time) (lockedOut []string) {
	names := l.failingUsers(now)
	if len(names) == 0 {
		return nil
	}
	activity := l.QueryActivity(names) // without the lock, because it waits for an event loop

	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range names {
		u := l.failing[name]
		u.observe(activity[name], now)
		if u.isLockedOut(now) {
			lockedOut = append(lockedOut, name)
		}
	}

	slices.Sort(lockedOut)
	return lockedOut
}

// failingUsers forgets the expired failures, and returns the users who have others.
func (l *Lockouts) failingUsers(now time.Time) map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.checkedAt = now
	maps.DeleteFunc(l.failing, func(name string, u *failingUser) bool {
		return !l.configured[name] || now.Sub(u.lastFailure) > lockoutExpiry
	})

	names := map[string]bool{}
	for name := range l.failing {
		names[name] = true
	}
	return names
}

// observe restarts the count of failures when the user's last session has ended.
func (u *failingUser) observe(a UserActivity, now time.Time) {
	hadBriefSession := a.EndedSession != 0 && a.EndedSession != u.activity.EndedSession
	hasEnded := !a.HasSession && (u.activity.HasSession || hadBriefSession)
	// The last success of an idle session is already older than lockoutDelay.
	wasIdle := now.Sub(u.idleSessionEndedAt) <= 5*alarmCheckInterval
	if hasEnded && !wasIdle {
		u.failures = 0
	}
	u.activity = a
}

func (u *failingUser) isLockedOut(now time.Time) bool {
	failsRepeatedly := u.failures >= minLockoutFailures && u.lastFailure.Sub(u.firstFailure) >= minLockoutSpan
	return failsRepeatedly && !u.activity.HasSession && now.Sub(u.firstFailure) >= lockoutDelay
}
