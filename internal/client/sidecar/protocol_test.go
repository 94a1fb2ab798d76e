package sidecar

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// In a scenario, "A > M" sends a message, and "A < M" expects one. A and B share their variables.
var scenarios = map[string]string{
	"events keep their options and details": `
		A > [32,1,{"match":"prefix"},"com."]
		A < [33,1,$sub]
		B > [16,1,{"acknowledge":true,"disclose_me":true,"x_trace":"t"},"com.a",[1],{"k":"v"}]
		B < [17,1,$pub]
		A < [36,$sub,$pub,{"topic":"com.a","publisher":*"x_trace":"t"},[1],{"k":"v"}]`,

	"an empty list of recipients admits nobody": `
		A > [32,1,{},"com.a"]
		A < [33,1,$sub]
		B > [16,1,{"eligible":[]},"com.a",[1]]
		B > [16,2,{"eligible_authid":[]},"com.a",[2]]
		B > [16,3,{"exclude":[$a]},"com.a",[3]]
		B > [16,4,{"eligible":[$a]},"com.a",[4]]
		A < [36,$sub,*,[4]]`,

	"a publisher gets its own event only on request": `
		A > [32,1,{},"com.a"]
		A < [33,1,$sub]
		A > [16,2,{},"com.a",[1]]
		A > [16,3,{"exclude_me":false,"exclude":[$a]},"com.a",[2]]
		A > [16,4,{"exclude_me":false},"com.a",[3]]
		A < [36,$sub,*,[3]]`,

	"a second subscription has the same id and no further events": `
		B > [16,1,{"acknowledge":true,"retain":true},"com.a",[0]]
		B < [17,1,*]
		A > [32,1,{},"com.a"]
		A < [33,1,$sub]
		A > [32,2,{},"com.a"]
		A < [33,2,$sub]
		A > [32,3,{"get_retained":true},"com.a"]
		A < [33,3,$sub]
		A < [36,$sub,*"retained":true*,[0]]
		B > [16,2,{},"com.a",[1]]
		B > [16,3,{},"com.a",[2]]
		A < [36,$sub,*,[1]]
		A < [36,$sub,*,[2]]
		A > [34,4,$sub]
		A < [35,4]
		A > [16,5,{"exclude_me":false,"acknowledge":true},"com.a",[3]]
		A < [17,5,*]
		A > [34,6,$sub]
		A < [8,34,6,{},"wamp.error.no_such_subscription"*`,

	"a call follows earlier events, and so does its result": `
		A > [32,1,{},"com.a"]
		A < [33,1,$x]
		B > [32,1,{},"com.b"]
		B < [33,1,$y]
		A > [64,2,{},"com.p"]
		A < [65,2,$reg]
		B > [16,2,{},"com.a",[1]]
		B > [48,3,{"receive_progress":true,"x_trace":"t"},"com.p",[2]]
		A < [36,$x,*,[1]]
		A < [68,$inv,$reg,{"receive_progress":true,"x_trace":"t"},[2]]
		A > [70,$inv,{"progress":true},[3]]
		A > [16,3,{},"com.b",[4]]
		A > [70,$inv,{},[5],{"k":6}]
		B < [50,3,{"progress":true},[3]]
		B < [36,$y,*,[4]]
		B < [50,3,{},[5],{"k":6}]`,

	"errors and cancellations pass": `
		A > [64,1,{},"com.p"]
		A < [65,1,$reg]
		B > [48,1,{},"com.p"]
		A < [68,$first,$reg,{}]
		B > [49,1,{"mode":"kill"}]
		A < [69,$first,{"mode":"kill"}]
		A > [8,68,$first,{},"com.error",["why"]]
		B < [8,48,1,{},"com.error",["why"]]
		B > [48,2,{},"com.p"]
		A < [68,$second,$reg,{}]
		B > [49,2,{"mode":"killnowait"}]
		A < [69,$second,{"mode":"killnowait"}]
		B < [8,48,2,*"wamp.error.canceled"*
		A > [70,$second,{}]
		A > [66,2,$reg]
		A < [67,2]
		B > [48,3,{},"com.p"]
		B < [8,48,3,*"wamp.error.no_such_procedure"*`,

	"refused requests leave the session open": `
		A > [64,1,{},"com.p"]
		A < [65,1,$reg]
		A > [64,2,{},"com.p"]
		A < [8,64,2,{},"wamp.error.procedure_already_exists"*
		B > [64,1,{},"com.p"]
		B < [8,64,1,{},"wamp.error.procedure_already_exists"*
		B > [66,2,$reg]
		B < [8,66,2,{},"wamp.error.no_such_registration"*
		B > [32,3,{},"com..a"]
		B < [8,32,3,{},"wamp.error.invalid_uri"*
		B > [32,4,{"match":"other"},"com.a"]
		B < [8,32,4,{},"wamp.error.invalid_argument"*
		B > [16,5,{},"com..a"]
		B > [16,6,{"acknowledge":true},"com..a"]
		B < [8,16,6,{},"wamp.error.invalid_uri"*`,

	"a takeover revokes a registration": `
		A > [64,1,{"force_reregister":true},"com.p"]
		A < [65,1,$reg]
		B > [64,1,{"force_reregister":true},"com.p"]
		B < [65,1,*]
		A < [67,0,{"registration":$reg,"reason":"wamp.error.unregistered"}]`,

	"the last publication and the testament follow GOODBYE": `
		A > [32,1,{},"com.a"]
		A < [33,1,$sub]
		B > [48,1,{},"wamp.session.add_testament",["com.a",["gone"],{}]]
		B < [50,1,*
		B > [16,2,{},"com.a",["last"]]
		B > [6,{},"wamp.close.normal"]
		B < [6,{},"wamp.close.goodbye_and_out"]
		A < [36,$sub,*,["last"]]
		A < [36,$sub,*,["gone"]]`,
}

// TestProgramsSeeWhatANodeSends runs each scenario at a node, and then through a sidecar.
func TestProgramsSeeWhatANodeSends(t *testing.T) {
	for name, script := range scenarios {
		t.Run(name+"/node", func(t *testing.T) { play(t, startNode(t, "").URLs()[0], wamp.JSON, script) })

		for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
			t.Run(name+"/"+s.String(), func(t *testing.T) {
				play(t, startBench(t, "", Config{}).sidecar.URL(), s, script)
			})
		}
	}
}

func play(t *testing.T, url string, s wamp.Serializer, script string) {
	a := dial(t, url, s).join()
	b := dial(t, url, s).join()
	a.ids["a"] = a.ids["session"]
	b.ids = a.ids

	for line := range strings.Lines(strings.TrimSpace(script)) {
		words := strings.SplitN(strings.TrimSpace(line), " ", 3)
		p := map[string]*peer{"A": a, "B": b}[words[0]]
		if words[1] == ">" {
			p.send("%s", words[2])
		} else {
			p.expect(words[2])
		}
	}
}

func TestBadInputEndsOnlyItsOwnSession(t *testing.T) {
	b := startBench(t, "", Config{})
	bystander := b.program()
	bystander.request(`[32,1,{},"com.a"]`, `[33,1,$sub]`)

	for _, message := range []string{
		`not JSON`, `[]`, `[99]`, `[16,1,{},7]`, `[16,1,{"exclude":"x"},"com.a"]`, `[36,1,1,{}]`, `[8,48,1,{},"a.b"]`,
		`[1,"realm1",{"roles":{"caller":{}}}]`, `[16,1,{},"com.a",[`,
	} {
		p := b.program()
		p.write([]byte(message))
		p.expect(`[3,{"message":*},"wamp.error.protocol_violation"]`)
		p.conn.Close()
	}

	p := b.program()
	p.request(`[32,1,{},"kleeblatt.session.on_position"]`, `[8,32,1,{},"wamp.error.feature_not_supported"*`)
	p.request(`[48,2,{},"kleeblatt.session.resume",[null,[],[]]]`, `[8,48,2,{},"wamp.error.feature_not_supported"*`)
	p.request(`[32,3,{},"`+strings.Repeat("a", 2000)+`"]`, `[8,32,3,{},"wamp.error.invalid_uri"*`)
	p.send(`[16,4,{},"com.a",["still there"]]`)
	bystander.expect(`[36,$sub,*,["still there"]]`)
}

// TestRandomMessagesAffectNoOtherProgram sends valid messages in a random order, and damages some.
func TestRandomMessagesAffectNoOtherProgram(t *testing.T) {
	b := startBench(t, "", Config{})
	bystander := b.program()
	bystander.request(`[32,1,{},"org.quiet"]`, `[33,1,$sub]`)

	var samples []string
	for _, script := range scenarios {
		for line := range strings.Lines(script) {
			if _, message, isSent := strings.Cut(strings.TrimSpace(line), " > "); isSent {
				samples = append(samples, variable.ReplaceAllString(message, "1"))
			}
		}
	}
	slices.Sort(samples)

	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := wamp.Serializer(1 + seed%3)
		p := dial(t, b.sidecar.URL(), s).join()
		for range 40 {
			message, _ := codec.FromJSON(nil, s, []byte(samples[random.IntN(len(samples))]))
			if random.IntN(10) == 0 {
				message[random.IntN(len(message))] = byte(random.Uint32())
			}
			p.write(message)
		}
		p.conn.Close()

		bystander.request(fmt.Sprintf(`[16,2,{"exclude_me":false},"org.quiet",[%d]]`, seed),
			fmt.Sprintf(`[36,$sub,*,[%d]]`, seed))
	}

	bystander.awaitResult("wamp.session.count", ",[1]]")
}

var tooDeep = strings.Repeat("[", 2000) + strings.Repeat("]", 2000)

func TestAPayloadThatCannotBeForwardedFailsOnlyItsRequest(t *testing.T) {
	b := startBench(t, "", Config{})
	callee, caller := b.program(), b.program()
	callee.request(`[64,1,{},"com.p"]`, `[65,1,$reg]`)

	caller.write([]byte(`[16,1,{"acknowledge":true},"com.a",` + tooDeep + `]`))
	caller.expect(`[8,16,1,{},"wamp.error.invalid_argument"*`)
	caller.write([]byte(`[48,2,{},"com.p",` + tooDeep + `]`))
	caller.expect(`[8,48,2,{},"wamp.error.invalid_argument"*`)

	caller.send(`[48,3,{},"com.p"]`)
	callee.expect(`[68,$inv,$reg,{}]`)
	callee.write([]byte(`[70,` + callee.ids["inv"] + `,{},` + tooDeep + `]`))
	caller.expect(`[8,48,3,{},"wamp.error.invalid_argument"*`)
	callee.request(`[66,2,$reg]`, `[67,2]`)
}
