package conformance

import (
	"fmt"
	"testing"
)

// timeouts is a set of roles in which the callee announces call_timeout.
const timeouts = `{"caller":{"features":{"progressive_call_results":true}},"callee":{"features":{"call_timeout":true,"call_canceling":true,"progressive_call_results":true}}}`

const timedOut = "wamp.error.timeout"

// A timeout of a millisecond expires, and one of an hour does not. internal/worker tests the
// exact timing with a virtual clock.
func TestTMO_01_TMO_02_TMO_03_TMO_04_DealerEnforcesTimeout(t *testing.T) {
	everywhere(t, func(p *place) {
		for _, interruptible := range []bool{true, false} {
			roles := allRoles
			if !interruptible {
				roles = plainRoles
			}
			a := p.join("A")
			b := p.joinAs("B", realm, roles)
			procedure := p.uri("procedure" + itoa(b.id))
			b.register(procedure, `{}`)
			p.settle()
			call := a.call(procedure, `{"timeout":1}`, "")
			if d := b.expect(`[68,1,"*",{}]`)[3].(map[string]any); d["timeout"] != nil {
				t.Error("the timeout was forwarded to the callee")
			}
			a.refused(48, call, timedOut)
			if interruptible {
				b.expect(`[69,1,{"mode":"killnowait"}]`)
			}
			b.send(`[70,1,{},["late"]]`)
			b.quiet()
			p.fence(b, a)
			for i, options := range []string{`{"timeout":3600000}`, `{"timeout":0}`, `{}`} {
				call := a.call(procedure, options, "")
				b.expect(`[68,%d,"*",{}]`, i+2)
				b.send(`[70,%d,{},["in time"]]`, i+2)
				a.expect(`[50,%d,{},["in time"]]`, call)
			}
		}
	})
}

func TestTMO_05_TMO_06_CalleeEnforcesTimeout(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		for i, c := range []struct {
			roles, options string
			reported       bool
		}{
			{timeouts, `{"forward_timeout":true}`, true},
			{timeouts, `{"forward_timeout":false}`, false},
			{timeouts, `{}`, false},
			{allRoles, `{"forward_timeout":true}`, false}, // the callee did not announce call_timeout
		} {
			b := p.joinAs("B", realm, c.roles)
			procedure := p.uri(fmt.Sprint("procedure", i))
			b.register(procedure, c.options)
			p.settle()
			call := a.call(procedure, `{"timeout":1}`, "")
			m := b.expect(`[68,1,"*",{}]`)
			if got := m[3].(map[string]any)["timeout"]; (got != nil) != c.reported || (c.reported && num(got) != 1) {
				t.Errorf("%s: timeout is %v", c.options, got)
			}
			if !c.reported {
				a.refused(48, call, timedOut)
				b.expect(`[69,1,{"mode":"killnowait"}]`)
				continue
			}
			// The dealer expires another call with the same timeout, but leaves this one running.
			other := p.joinAs("C", realm, plainRoles)
			other.register(procedure+".other", `{}`)
			p.settle()
			a.refused(48, a.call(procedure+".other", `{"timeout":1}`, ""), timedOut)
			b.send(`[8,68,1,{},%q]`, timedOut)
			a.expect(`[8,48,%d,{},%q]`, call, timedOut)
			// A call without a timeout forwards none.
			call = a.call(procedure, `{}`, "")
			if d := b.expect(`[68,2,"*",{}]`)[3].(map[string]any); d["timeout"] != nil {
				t.Error("INVOCATION has a timeout that the caller did not set")
			}
			b.send(`[70,2,{}]`)
			a.expect(`[50,%d,{}]`, call)
		}
	})
}

func TestTMO_08_Announced(t *testing.T) {
	here(t, func(p *place) {
		roles := p.join("A").details["roles"].(map[string]any)
		if roles["dealer"].(map[string]any)["features"].(map[string]any)["call_timeout"] != true {
			t.Error("call_timeout is not announced")
		}
	})
}

// A call times out when its progressive results stall. internal/worker uses a virtual clock
// to test that each result restarts the timeout.
func TestPCR_11_AStreamThatStalls(t *testing.T) {
	everywhere(t, func(p *place) {
		a := p.join("A")
		b := p.join("B")
		b.register(p.uri("procedure"), `{}`)
		p.settle()
		call := a.call(p.uri("procedure"), `{"timeout":1000,"receive_progress":true}`, "")
		b.expect(`[68,1,"*",{"receive_progress":true}]`)
		b.send(`[70,1,{"progress":true},[1]]`)
		m := a.recv()
		if matches(m, `[50,%d,{"progress":true},[1]]`, call) == nil { // on a slow machine, the timeout may come first
			m = a.recv()
		}
		if err := isRefused(m, 48, call, timedOut); err != nil {
			t.Fatal(err)
		}
		b.expect(`[69,1,{"mode":"killnowait"}]`)
	})
}
