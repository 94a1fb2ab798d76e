package continuity

import (
	"testing"
	"time"
)

func TestLedgerChecksCalls(t *testing.T) {
	const caller, callee = oncePublisher, subscriber
	s := newFixture(guaranteeComplete)
	s.clients[caller].Callees = []int{callee}
	s.record(callee, record{Type: recordInvoked, Publisher: caller, N: 0})
	s.record(caller, record{Type: recordResult, Callee: callee, N: 0, Result: 0})
	s.record(caller, record{Type: recordCallFailed, Callee: callee, N: 1})
	if len(s.found) > 0 {
		t.Errorf("a result and a failed call caused the violations %v", s.found)
	}
	if _, _, why := s.silentCallee(s.now - time.Second); why != "" {
		t.Errorf("a callee with a recent result %s", why)
	}
	if silent, _, _ := s.silentCallee(s.now + time.Second); silent != callee {
		t.Errorf("the silent callee is client %d, want %d", silent, callee)
	}

	s.record(callee, record{Type: recordInvoked, Publisher: caller, N: 0})
	s.record(caller, record{Type: recordResult, Callee: callee, N: 2, Result: 3})
	if len(s.found) != 2 || s.found[0].rule != ruleRepeatedCall || s.found[1].rule != ruleWrongResult {
		t.Errorf("a repeated call and a wrong result caused the violations %v", s.found)
	}
	if want := (CallTally{Succeeded: 2, Failed: 1, Repeated: 1}); s.calls != want {
		t.Errorf("the tally is %+v, want %+v", s.calls, want)
	}
}
