package sidecar

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/wamp"
)

func TestALostConnectionLosesNoEventAndKeepsTheIDs(t *testing.T) {
	b := startBench(t, "", Config{})
	p, other := b.program(), b.direct()
	p.request(`[32,1,{},"com.in"]`, `[33,1,$sub]`)
	p.request(`[64,2,{},"com.p"]`, `[65,2,$reg]`)
	other.request(`[32,1,{},"com.out"]`, `[33,1,$sub]`)

	reconnect := b.disconnect()
	other.request(`[16,2,{"acknowledge":true},"com.in",["missed"]]`, `[17,2,*]`)
	p.send(`[16,3,{},"com.out",["queued"]]`)
	reconnect()
	p.expect(`[36,$sub,*,["missed"]]`)
	other.expect(`[36,$sub,*,["queued"]]`)

	p.send(`[48,4,{},"com.p"]`)
	p.expect(`[68,$inv,$reg,{}]`)
	p.request(`[70,$inv,{},["served"]]`, `[50,4,{},["served"]]`)
	p.request(`[48,5,{},"wamp.session.get",[$session]]`, `[50,5,*`)
	p.request(`[48,6,{},"wamp.registration.get",[$reg]]`, `[50,6,*"com.p"*`)
	p.request(`[16,7,{"exclude_me":false,"eligible":[$session]},"com.in",["own"]]`, `[36,$sub,*,["own"]]`)
}

func TestCallsInFlightEndWithTheirNode(t *testing.T) {
	b := startBench(t, "", Config{})
	p := b.program()
	p.request(`[64,1,{},"com.p"]`, `[65,1,$reg]`)
	p.request(`[48,2,{},"com.p"]`, `[68,$old,$reg,{}]`)

	b.disconnect()()
	p.expect(`[8,48,2,{},"wamp.error.canceled"*`)
	p.expect(`[69,$old,{"mode":"killnowait"}]`)

	// The late result must not answer the next session's first call.
	p.request(`[48,3,{},"com.p"]`, `[68,$new,$reg,{}]`)
	p.send(`[70,$old,{},["old"]]`)
	p.request(`[70,$new,{},["new"]]`, `[50,3,{},["new"]]`)
}

func TestAGapEndsTheSession(t *testing.T) {
	// wampy reconnects only after a lost connection.
	for agent, getsGoodbye := range map[string]bool{"other": true, "Wampy.js v8": false} {
		t.Run(agent, func(t *testing.T) {
			b := startBench(t, "limits: {kept_bytes: 256KiB}", Config{})
			p, publisher := dial(t, b.sidecar.URL(), wamp.JSON), b.direct()
			p.request(`[1,"realm1",{"agent":"`+agent+`",`+allRoles+`}]`, `[2,*`)
			p.request(`[32,1,{},"com.a"]`, `[33,1,$sub]`)

			reconnect := b.disconnect()
			tooLargeToReplay := strings.Repeat("x", 300<<10)
			publisher.send(`[16,1,{},"com.a",[%q]]`, tooLargeToReplay)
			publisher.request(`[16,2,{"acknowledge":true},"com.a",["later"]]`, `[17,2,*]`)
			reconnect()

			if getsGoodbye {
				p.expect(`[6,{"message":"gap in com.a: evicted*},"kleeblatt.close.events_lost"]`)
				p.send(`[6,{},"wamp.close.goodbye_and_out"]`)
			}
			p.expectClose()
			b.awaitLog(wamp.CloseEventsLost)
		})
	}
}

func TestARestartOfAllNodesEndsASubscribersSession(t *testing.T) {
	b := startBench(t, "", Config{})
	subscriber, callee := b.program(), b.program()
	subscriber.request(`[32,1,{},"com.a"]`, `[33,1,*]`)
	callee.request(`[64,1,{},"com.p"]`, `[65,1,$reg]`)

	b.proxy.Route("node", addressOf(startNode(t, "").URLs()[0]))
	b.disconnect()()

	subscriber.expect(`[6,*,"kleeblatt.close.events_lost"]`)
	callee.request(`[16,2,{"acknowledge":true},"com.a"]`, `[17,2,*]`)
	callee.request(`[48,3,{},"com.p"]`, `[68,*,$reg,{}]`)
}

func TestARepeatedRegistrationIsNotRestoredAfterItsEnd(t *testing.T) {
	b := startBench(t, "", Config{})
	p := b.program()
	p.request(`[64,1,{"invoke":"roundrobin"},"com.p"]`, `[65,1,$reg]`)
	p.request(`[64,2,{"invoke":"roundrobin"},"com.p"]`, `[65,2,$reg]`)
	p.request(`[66,3,$reg]`, `[67,3]`)

	b.disconnect()()

	p.request(`[48,4,{},"com.p"]`, `[8,48,4,{},"wamp.error.no_such_procedure"*`)
}

func TestATestamentIsRestored(t *testing.T) {
	b := startBench(t, "", Config{})
	p, watcher := b.program(), b.direct()
	watcher.request(`[32,1,{},"com.state"]`, `[33,1,$sub]`)
	p.request(`[48,1,{},"wamp.session.add_testament",["com.state",["gone"],{}]]`, `[50,1,*`)
	p.send(`[16,2,{"retain":true,"acknowledge":true},"com.state",["here"]]`)
	p.expect(`[17,2,*]`)
	watcher.expect(`[36,$sub,*,["here"]]`)

	reconnect := b.disconnect()
	watcher.expect(`[36,$sub,*,["gone"]]`)
	reconnect()
	watcher.expect(`[36,$sub,*,["here"]]`)

	p.conn.Close()
	watcher.expect(`[36,$sub,*,["gone"]]`)
}

func TestALongOutageEndsTheSession(t *testing.T) {
	b := startBench(t, "", Config{OutageTimeout: 100 * time.Millisecond})
	p := b.program()

	reconnect := b.disconnect()
	p.expect(`[6,{"message":"the sidecar cannot reach a node*},"wamp.error.network_failure"]`)

	during := dial(t, b.sidecar.URL(), wamp.JSON)
	during.send(`[1,"realm1",{` + allRoles + `}]`)
	during.expectClose()

	reconnect()
	b.program()
}

func TestAKillEndsTheSession(t *testing.T) {
	b := startBench(t, "anonymous: admin\nroles: {admin: [{uri: wamp., match: prefix, allow: call}]}", Config{})
	p, operator := b.program(), b.direct()

	operator.send(`[48,1,{},"wamp.session.kill",[%s],{"message":"enough"}]`, p.ids["session"])

	p.expect(`[6,{"message":"enough"},"wamp.close.killed"]`)
	operator.expect(`[50,1,*`)
	operator.request(`[48,2,{},"wamp.session.count"]`, `[50,2,*,[1]]`)
}

func TestAProgramThatDoesNotReadIsDisconnected(t *testing.T) {
	b := startBench(t, "", Config{StallTimeout: 200 * time.Millisecond})
	stuck, bystander, publisher := b.program(), b.program(), b.direct()
	stuck.request(`[32,1,{},"com.flood"]`, `[33,1,*]`)
	bystander.request(`[32,1,{},"com.a"]`, `[33,1,$sub]`)

	text := strings.Repeat("x", 100<<10)
	for i := 0; !strings.Contains(b.log.String(), "has stopped reading"); i++ {
		if i < 200 {
			publisher.send(`[16,1,{},"com.flood",[%q]]`, text)
		}
		publisher.send(`[16,2,{},"com.a",[%d]]`, i)
		bystander.expect(fmt.Sprintf(`[36,$sub,*,[%d]]`, i))
	}

	publisher.awaitResult("wamp.session.count", ",[2]]")
}

// TestAFastPublisherWaits sends more publications than may be unacknowledged.
func TestAFastPublisherWaits(t *testing.T) {
	const count = 10_000
	b := startBench(t, "", Config{})
	p, subscriber := b.program(), b.direct()
	subscriber.request(`[32,1,{},"com.a"]`, `[33,1,*]`)

	lift := b.proxy.Stall(faultproxy.All)
	text := strings.Repeat("x", 1<<10)
	go func() { // the node would disconnect a subscriber that does not read meanwhile
		for i := range count {
			if i == count*7/10 { // the sidecar would soon stop reading
				lift()
			}
			p.write(fmt.Appendf(nil, `[16,1,{},"com.a",[%d,%q]]`, i, text))
		}
	}()

	for i := range count {
		subscriber.expectNumber(i)
	}
}

func TestPublicationsOutliveTheirProgram(t *testing.T) {
	b := startBench(t, "", Config{})
	p, subscriber := b.program(), b.direct()
	subscriber.request(`[32,1,{},"com.a"]`, `[33,1,$sub]`)

	reconnect := b.disconnect()
	p.send(`[16,1,{},"com.a",["last"]]`)
	p.conn.Close()
	reconnect()

	subscriber.expect(`[36,$sub,*,["last"]]`)
	subscriber.awaitResult("wamp.session.count", ",[1]]")
}

func TestCloseEndsTheSessions(t *testing.T) {
	b := startBench(t, "", Config{})
	p := b.program()

	closed := make(chan struct{})
	go func() {
		b.sidecar.Close()
		close(closed)
	}()

	p.expect(`[6,*,"wamp.close.system_shutdown"]`)
	p.send(`[6,{},"wamp.close.goodbye_and_out"]`)
	<-closed
	b.direct().awaitResult("wamp.session.count", ",[1]]")
}

func TestCloseSendsGoodbyeToEachProgramThatGotWelcome(t *testing.T) {
	for range 20 {
		b := startBench(t, "", Config{})
		programs := make([]*peer, 50)
		for i := range programs {
			programs[i] = dial(t, b.sidecar.URL(), wamp.JSON)
		}
		for _, p := range programs {
			p.send(`[1,"realm1",{` + allRoles + `}]`)
		}

		programs[0].expect(`[2,*`)
		go b.sidecar.Close()

		for i, p := range programs {
			if i > 0 {
				if _, err := p.read(); err != nil { // the shutdown has prevented the login
					continue
				}
			}
			p.expect(`[6,*,"wamp.close.system_shutdown"]`)
			p.conn.Close()
		}
	}
}

func TestCloseFailsIfPublicationsAreLost(t *testing.T) {
	b := startBench(t, "", Config{ShutdownPatience: 100 * time.Millisecond})
	p := b.program()
	b.disconnect()
	p.send(`[16,1,{},"com.a",["last"]]`)
	p.request(`[34,2,1]`, `[8,34,2,*`) // the sidecar has then read the publication
	p.conn.Close()

	if err := b.sidecar.Close(); err == nil {
		t.Error("Close returned nil, although a publication has reached no node")
	}
}

// The node takes much longer for all publications than the sidecar waits for one.
func TestCloseWaitsForAThrottlingNode(t *testing.T) {
	const count = 400
	b := startBench(t, "limits: {rate: 100}", Config{ShutdownPatience: 2 * time.Second})
	p, subscriber := b.program(), b.direct()
	subscriber.request(`[32,1,{},"com.a"]`, `[33,1,$sub]`)
	for i := range count {
		p.send(`[16,1,{},"com.a",[%d]]`, i)
	}
	p.request(`[34,2,1]`, `[8,34,2,*`)
	p.conn.Close()

	if err := b.sidecar.Close(); err != nil {
		t.Errorf("Close returned %v, want nil", err)
	}
	for i := range count {
		subscriber.expect(fmt.Sprintf(`[36,$sub,*,[%d]]`, i))
	}
}

func TestGoodbyeIsNotConfirmedIfPublicationsAreLost(t *testing.T) {
	b := startBench(t, "", Config{OutageTimeout: time.Second})
	programs := make([]*peer, 300) // two goroutines of each compete to end its session
	for i := range programs {
		programs[i] = b.program()
	}
	b.disconnect()

	for _, p := range programs {
		p.send(`[16,1,{},"com.a",["last"]]`)
		p.send(`[6,{},"wamp.close.close_realm"]`)
	}

	for _, p := range programs {
		p.expect(`[6,*,"wamp.error.network_failure"]`)
	}
}

// The program reads nothing while it writes, and the acknowledgements are behind the burst.
func TestAProgramThatPublishesForEachEventSurvivesABurst(t *testing.T) {
	smallQueue := Config{}
	smallQueue.Client.MaxQueuedBytes = 64 << 10

	t.Run("with a small queue", func(t *testing.T) { publishForEachEvent(t, smallQueue, 4) })
	t.Run("with little memory", func(t *testing.T) { publishForEachEvent(t, Config{MemoryLimit: 64 << 20}, 1) })
}

func publishForEachEvent(t *testing.T, cfg Config, copies int) {
	const count = 200
	b := startBench(t, "", cfg)
	p, publisher := b.program(), b.direct()
	p.request(`[32,1,{},"com.in"]`, `[33,1,*]`)

	text := strings.Repeat("x", 100<<10)
	go func() {
		for range count {
			publisher.write(fmt.Appendf(nil, `[16,1,{},"com.in",[%q]]`, text))
		}
	}()

	response := fmt.Appendf(nil, `[16,1,{},"com.out",[%q]]`, text)
	for i := range count {
		_, err := p.read()
		for range copies {
			err = errors.Join(err, p.write(response))
		}
		if err != nil {
			t.Fatalf("handling the event %d: %v", i, err)
		}
	}
	p.request(`[6,{},"wamp.close.close_realm"]`, `[6,*,"wamp.close.goodbye_and_out"]`)
}
