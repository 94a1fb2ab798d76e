package sidecar

import (
	"fmt"
	"testing"

	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/wamp"
)

// startCaller returns a program, and a direct session that serves com.p and subscribes to com.done.
func startCaller(t *testing.T) (b *bench, caller, callee *peer) {
	b = startBench(t, "", Config{})
	callee = b.direct()
	callee.request(`[64,1,{},"com.p"]`, `[65,1,$reg]`)
	callee.request(`[32,2,{},"com.done"]`, `[33,2,$sub]`)
	return b, b.program(), callee
}

func TestUnsentCallsEndAndNeverRun(t *testing.T) {
	b, caller, callee := startCaller(t)
	reconnect := b.disconnect()

	caller.request(`[48,1,{"timeout":1},"com.p",["first in line"]]`, `[8,48,1,{},"wamp.error.timeout",*has not run*`)
	caller.request(`[48,2,{"timeout":1},"wamp.session.get",[$session]]`, `[8,48,2,{},"wamp.error.timeout"*`)
	caller.send(`[48,3,{},"com.p",["patient"]]`)
	caller.request(`[48,4,{"timeout":1},"com.p",["behind another"]]`, `[8,48,4,{},"wamp.error.timeout"*`)
	for _, mode := range []string{"skip", "kill", "killnowait"} {
		caller.send(`[48,5,{},"com.p",[%q]]`, mode)
		caller.request(`[49,5,{"mode":"`+mode+`"}]`, `[8,48,5,{},"wamp.error.canceled",*has not run*`)
	}
	caller.send(`[16,6,{},"com.done"]`)
	reconnect()

	callee.expect(`[68,$inv,$reg,{},["patient"]]`)
	callee.expect(`[36,$sub,*`)
	callee.send(`[70,$inv,{}]`)
	caller.expect(`[50,3,{}]`)
}

func TestUnsentCallsEndWithTheirProgram(t *testing.T) {
	for name, leave := range map[string]func(*peer){
		"GOODBYE": func(p *peer) { p.send(`[6,{},"wamp.close.normal"]`) },
		"exit":    func(p *peer) { p.conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			b, caller, callee := startCaller(t)
			reconnect := b.disconnect()

			caller.send(`[48,1,{},"com.p"]`)
			caller.send(`[48,2,{},"com.p"]`)
			caller.send(`[16,3,{},"com.done"]`)
			caller.send(`[16,4,{},"com.done",%s]`, `["last"]`)
			caller.write([]byte(`[16,5,{},"com.done",` + tooDeep + `]`))
			leave(caller)
			b.awaitLog("a publication without acknowledge has failed") // so the calls no longer wait
			reconnect()

			callee.expect(`[36,$sub,*`)
			callee.expect(`[36,$sub,*,["last"]]`)
		})
	}
}

func TestTheLastCallsOfAProgramRunWithoutAFault(t *testing.T) {
	const count = 500
	_, caller, callee := startCaller(t)

	for i := range count {
		caller.send(`[48,%d,{},"com.p",[%d]]`, i+1, i)
	}
	caller.send(`[6,{},"wamp.close.normal"]`)

	for i := range count {
		callee.expect(fmt.Sprintf(`[68,*,[%d]]`, i))
	}
}

func TestCallsToASilentNodeEnd(t *testing.T) {
	b, caller, callee := startCaller(t)
	caller.send(`[48,1,{},"com.p"]`)
	callee.expect(`[68,$inv,$reg,{}]`)

	lift := b.proxy.Stall(faultproxy.All)
	caller.request(`[49,1,{}]`, `[8,48,1,{},"wamp.error.canceled",*may have run*`)
	caller.request(`[48,2,{"timeout":1},"com.other"]`, `[8,48,2,{},"wamp.error.timeout",*may have run*`)
	lift()

	callee.expect(`[69,$inv,{"mode":"killnowait"}]`)
	caller.request(`[48,3,{},"com.other"]`, `[8,48,3,{},"wamp.error.no_such_procedure"*`)
}

func TestAResultAboveTheProgramsLimitFailsOnlyItsCall(t *testing.T) {
	b, _, callee := startCaller(t)
	caller := dialWithLimit(t, b.sidecar.URL(), wamp.JSON, 3).join() // 4 KiB

	caller.send(`[48,1,{},"com.p"]`)
	callee.expect(`[68,$inv,$reg,{}]`)
	callee.send(`[70,$inv,{},["%05000d"]]`, 0)

	caller.expect(`[8,48,1,{},"wamp.error.payload_size_exceeded"*`)
	caller.request(`[16,2,{"acknowledge":true},"com.a"]`, `[17,2,*]`)
}
