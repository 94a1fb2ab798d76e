package continuity

import (
	"fmt"
	"time"

	"kleeblatt/chaos/lab/receipt"
)

// callLog holds the calls of one caller.
type callLog struct {
	invoked    receipt.Log           // by n
	lastResult map[int]time.Duration // by callee
}

// CallTally counts the calls of a run. A call that is in flight during a fault may fail, but it
// must not run twice.
type CallTally struct {
	Succeeded uint64 `json:"succeeded"`
	Failed    uint64 `json:"failed"`
	Repeated  uint64 `json:"repeated"`
}

// takeInvocation records that a callee's handler has started.
func (l *ledger) takeInvocation(callee *account, r record, at time.Duration) {
	if l.clients[r.Publisher].calls.invoked.Take(r.N) == receipt.Duplicate {
		l.calls.Repeated++
		text := fmt.Sprintf("call %d ran again", r.N)
		l.found = append(l.found,
			violation{rule: ruleRepeatedCall, at: at, client: callee.Client, publisher: r.Publisher, text: text})
	}
}

// takeResult records a result that a caller has received.
func (l *ledger) takeResult(caller *account, r record, at time.Duration) {
	l.calls.Succeeded++
	caller.calls.lastResult[r.Callee] = at
	if r.Result != r.N {
		text := fmt.Sprintf("call %d returned %d", r.N, r.Result)
		l.found = append(l.found,
			violation{rule: ruleWrongResult, at: at, client: r.Callee, publisher: caller.Client, text: text})
	}
}

// silentCallee describes a callee that has not responded to one of its callers since the given
// time, or returns "".
func (l *ledger) silentCallee(since time.Duration) (callee, caller int, why string) {
	for _, a := range l.clients {
		for _, callee := range a.Callees {
			if a.calls.lastResult[callee] <= since {
				return callee, a.Client, "has not responded to a call"
			}
		}
	}
	return noClient, noClient, ""
}
