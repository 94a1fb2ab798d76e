package telemetry

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session"
)

func TestFailingLoginsRaiseAnAlarm(t *testing.T) {
	const badSignature, denied = "token signature is invalid", "wamp.error.authentication_denied"
	for _, c := range []struct {
		name                           string
		addresses, failures, successes int    // the last two are per second
		text, want                     string // in text, # stands for the number of the address
	}{
		{"a wrong secret", 120, 4, 0, badSignature, badSignature},
		{"clients that retry until they are throttled", 20, 40, 0, badSignature, badSignature},
		{"more addresses than a sample has", 60_000, 1500, 50, badSignature, badSignature},
		{"claims", 120, 4, 0, "token is expired: sub user#, iss app", `"token is expired"`},
		{"quoted names", 120, 4, 0, `the token of "user#" has no role`, "the token of … has no role"},
		{"an authenticator's text with a name", 120, 4, 0, "user# is unknown", denied},
		{"control characters", 120, 4, 0, "a\x1b[2J", `a\x1b[2J`},
		{"one client guesses", 1, 100, 0, badSignature, ""},
		{"half of the logins succeed", 120, 4, 4, badSignature, ""},
	} {
		log := ClientLog{Log: slog.New(slog.DiscardHandler), LoginFailures: new(LoginFailures)}
		var alarms alarm.Tracker
		var succeeded, failed int
		now := time.Now()
		run := func(seconds, failures int) string {
			for range seconds {
				now = now.Add(time.Second)
				logins := log.LoginFailures.Summarize(now, uint64(succeeded))
				alarms.Update(alarm.Facts{Name: "n1", Now: now, Logins: logins})
				succeeded += c.successes
				for range failures {
					address := failed % c.addresses
					e := session.End{
						Cause:  session.EndByRouter,
						Reason: denied,
						Text:   strings.ReplaceAll(c.text, "#", fmt.Sprint(address)),
					}
					if failed > 10*c.addresses {
						e.Text = auth.ThrottledRefusal.Text
					}
					log.LogSessionEnd(&e,
						new(NewClient(fmt.Sprintf("127.1.%d.%d", address/256, address%256), false, 0)), 0)
					failed++
				}
			}
			if all := alarms.Alarms(); len(all) > 0 {
				return all[0].Text
			}
			return ""
		}
		if got := run(20, c.failures); !strings.Contains(got, c.want) || (got == "") != (c.want == "") ||
			strings.Contains(got, "user") {
			t.Errorf("%s: the alarm is %q, want %q", c.name, got, c.want)
		}
		if got := run(75, 0); got != "" {
			t.Errorf("%s: the alarm stays after the failures: %s", c.name, got)
		}
	}
}
