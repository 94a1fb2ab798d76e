package sim

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// Without a fault, one of two conflicting registrations must be revoked within a time limit.
func TestConflictingRegistrationsCoexistOnlyBriefly(t *testing.T) {
	const end = int64(60 * time.Second)
	second := func(n int64) int64 { return n * int64(time.Second) }

	for _, c := range []struct {
		name                 string
		invoke, other        wamp.Invoke
		revoked              int64 // when the loser is revoked
		faulty, unsettled    bool
		standby, sameSession bool // the realm's policy; one session holds both
		want                 bool
	}{
		{"two owners of a single", wamp.Single, wamp.Single, 0, false, false, false, false, true},
		{"two policies", wamp.RoundRobin, wamp.Last, 0, false, false, false, false, true},
		{"a shared policy", wamp.RoundRobin, wamp.RoundRobin, 0, false, false, false, false, false},
		{"revoked in time", wamp.Single, wamp.Single, second(25), false, false, false, false, false},
		{"revoked too late", wamp.Single, wamp.Single, second(35), false, false, false, false, true},
		{"a fault between them", wamp.Single, wamp.Single, 0, true, false, false, false, false},
		{"one node is not up to date", wamp.Single, wamp.Single, 0, false, true, false, false, false},
		{"the standby policy", wamp.Single, wamp.Single, 0, false, false, true, false, false},
		{"one session", wamp.Single, wamp.Single, 0, false, false, false, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newLedger(func() int64 { return end })
			l.usesStandbyPolicy = c.standby
			l.faultLevel = func(a, b int, from, until int64) faultLevel {
				if c.faulty {
					return faultLevelDegraded
				}
				return faultLevelHealthy
			}
			l.wasUpToDate = func(node int, from, until int64) bool { return node == 0 || !c.unsettled }

			p := testProcedures[0].pattern
			r := &registration{pattern: p, session: &session{node: 0}, invoke: c.invoke, grantedAt: second(10)}
			o := &registration{
				pattern:   p,
				session:   &session{node: 1},
				invoke:    c.other,
				grantedAt: second(20),
				endedAt:   c.revoked,
			}
			if c.sameSession {
				o.session = r.session
			}
			l.registrations[p] = []*registration{r, o}

			l.checkConflicts()

			if got := len(l.violations) > 0; got != c.want {
				t.Errorf("the checker reports a conflict: %v, want %v; the violations are %v",
					got, c.want, l.violations)
			}
		})
	}
}

// A callee that shares a procedure with an earlier callee keeps its registration. A conflicting
// callee may coexist with it until its node learns of the earlier one.
func TestEarlierSharedRegistrationExcusesConflict(t *testing.T) {
	second := func(n int64) int64 { return n * int64(time.Second) }
	for _, c := range []struct {
		name  string
		third wamp.Invoke
		cut   int // the node that the third callee is partitioned from
		want  bool
	}{
		{"unknown to the conflicting callee", wamp.First, 1, false},
		{"unknown to the sharing callee", wamp.First, 0, true},
		{"known to both", wamp.First, 9, true},
		{"conflicts with both", wamp.Single, 1, true},
	} {
		l := newLedger(func() int64 { return second(60) })
		l.faultLevel = func(a, b int, from, until int64) faultLevel {
			if min(a, b) == c.cut && max(a, b) == 2 {
				return faultLevelLossy
			}
			return faultLevelHealthy
		}

		p := testProcedures[0].pattern
		for node, invoke := range []wamp.Invoke{wamp.First, wamp.Last} {
			l.registrations[p] = append(l.registrations[p],
				&registration{pattern: p, session: &session{node: node}, invoke: invoke, grantedAt: second(20)})
		}
		third := &registration{pattern: p, session: &session{node: 2}, invoke: c.third, grantedAt: second(10)}
		l.registrations[p] = append(l.registrations[p], third)

		if got := l.overlongConflictAt(l.registrations[p][0], l.registrations[p][1]) != 0; got != c.want {
			t.Errorf("%s: the conflict counts as too long: %v, want %v", c.name, got, c.want)
		}
	}
}

// With the standby policy, revoking the loser of a conflict is a violation.
func TestStandbyIsNotRevoked(t *testing.T) {
	l := play(1, "revoked")
	l.usesStandbyPolicy = true
	l.violations = nil

	for _, s := range l.sessions {
		for _, r := range s.registrations {
			if r.grantedAt != 0 && r.endedAt == 0 {
				s.message.Options.Registration = r.id
				l.onRegistrationRevoked(s, &s.message)

				if len(l.violations) != 1 {
					t.Fatalf("revoking a standby causes the violations %v, want one", l.violations)
				}
				if got := l.violations[0].rule; got != ruleStandby {
					t.Errorf("revoking a standby violates the rule %q, want %q", got, ruleStandby)
				}
				return
			}
		}
	}

	t.Error("no session holds a registration")
}

// A frame that is sent during an outage is due shortly after the outage ends, or at the latest when
// the link times out.
func TestDeliveryDeadlineAfterOutage(t *testing.T) {
	second := func(n int64) int64 { return n * int64(time.Second) }
	for _, c := range []struct{ from, until, want int64 }{
		{second(90), second(95), second(103)},    // ends before the frame is sent
		{second(98), second(110), second(113)},   // ends after the frame is sent
		{second(98), second(1000), second(140)},  // outlasts the link timeout
		{second(104), second(1000), second(103)}, // starts after the frame is due
	} {
		l := newLedger(func() int64 { return second(1000) })
		l.faultLevel = func(a, b int, from, until int64) faultLevel {
			if from < c.until && until > c.from {
				return faultLevelDegraded
			}
			return faultLevelHealthy
		}

		if got := l.frameDeliveryDeadline(0, 1, second(100)); got != c.want {
			t.Errorf("with an outage from %v to %v, the frame is due at %v, want %v",
				time.Duration(c.from), time.Duration(c.until), time.Duration(got), time.Duration(c.want))
		}
	}
}
