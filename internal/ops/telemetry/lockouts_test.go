package telemetry

import (
	"cmp"
	"testing"
	"time"

	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

func TestLockouts(t *testing.T) {
	// All times are in seconds. A login fails once a second.
	for name, c := range map[string]struct {
		authID                    string
		failsUntil                int
		sessionFrom, sessionUntil int
		isBridge                  bool
		briefSessionEvery         int
		wantFirst, wantLast       int
	}{
		"wrong password":        {failsUntil: 100, wantFirst: 45, wantLast: 189},
		"unknown name":          {authID: "stranger", failsUntil: 300},
		"typing mistakes":       {failsUntil: 5},
		"connected user":        {failsUntil: 300, sessionUntil: 999},
		"brief sessions":        {failsUntil: 300, briefSessionEvery: 40},
		"corrected password":    {failsUntil: 70, sessionFrom: 70, sessionUntil: 80, wantFirst: 45, wantLast: 69},
		"session ends":          {failsUntil: 300, sessionUntil: 60, wantFirst: 105, wantLast: 299},
		"cached bridge session": {failsUntil: 300, sessionUntil: 60, isBridge: true, wantFirst: 60, wantLast: 299},
	} {
		var activity UserActivity
		l := Lockouts{QueryActivity: func(map[string]bool) map[string]UserActivity {
			return map[string]UserActivity{"backend": activity}
		}}
		l.SetUsers(map[string]bool{"backend": true})
		client := NewClient("192.0.2.1", c.isBridge, 0)

		var first, last int
		for second := range 300 {
			activity.HasSession = c.sessionFrom <= second && second < c.sessionUntil
			if second > 0 && second == c.sessionUntil {
				l.recordEnd(&session.End{Session: 1, AuthID: "backend"}, &client, int64(second)*int64(time.Second))
			}
			if c.briefSessionEvery > 0 {
				activity.EndedSession = uint64(second / c.briefSessionEvery)
			}

			if len(l.check(time.Unix(int64(second), 0))) > 0 {
				first = cmp.Or(first, second)
				last = second
			}
			if second < c.failsUntil {
				l.recordEnd(&session.End{AuthID: cmp.Or(c.authID, "backend"), Reason: wamp.ErrAuthenticationDenied},
					&client, 0)
			}
		}

		if first != c.wantFirst || last != c.wantLast {
			t.Errorf("%s: locked out from %d to %d s, want from %d to %d s", name, first, last, c.wantFirst, c.wantLast)
		}
	}
}
