package worker_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// hookFunc adapts a function to the hook interface.
type hookFunc func(*hook.Message) hook.Verdict

func (f hookFunc) Evaluate(m *hook.Message) hook.Verdict { return f(m) }

// clusterWithHooks returns a cluster with the same hooks on all workers.
func clusterWithHooks(t testing.TB, nodes int, all ...*hook.Installed) *routertest.Cluster {
	c := routertest.New(t, nodes, 2, 0, session.Limits{})
	for _, n := range c.Nodes {
		for _, w := range n.Workers {
			var own []*hook.Installed
			for _, j := range all {
				copied := *j
				copied.Counts = new(hook.Counts)
				if j.Counts != nil {
					copied.Counts = j.Counts
				}
				own = append(own, &copied)
			}
			w.SetHooks(own)
		}
	}
	return c
}

// describeHookMessage formats a message as a hook has received it.
func describeHookMessage(m *hook.Message) string {
	value := func(b []byte) string {
		if len(b) == 0 {
			return "-"
		}
		p, err := codec.ParsePayload(wamp.MsgPack, b)
		if err != nil { // options
			p = codec.Payload{N: 1, Raw: b}
		}
		args, kwargs := codec.SplitPayload(wamp.MsgPack, p)
		text, _ := codec.ToJSON(nil, wamp.MsgPack, args)
		if kwargs != nil {
			text, _ = codec.ToJSON(append(text, ' '), wamp.MsgPack, kwargs)
		}
		return string(text)
	}
	return fmt.Sprintf("%d %s %s %s %s", m.Kind, m.Role, m.URI, value(m.Options), value(m.Payload))
}

// Hooks see each message once, on the client's node, in MessagePack regardless of the client's
// serializer.
func TestHooksSeeMessagePack(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		var saw []string
		c := clusterWithHooks(t, 2, &hook.Installed{Hook: hookFunc(func(m *hook.Message) hook.Verdict {
			saw = append(saw, describeHookMessage(m))
			return hook.Verdict{}
		})})
		a := c.Join("a", 0, 0, s)
		b := c.Join("b", 1, 1, wamp.CBOR)
		c.SendAndSettle(b, `[32,1,{},"a.b"]`, `[64,2,{},"p.q"]`)
		c.SendAndSettle(a, `[16,1,{"acknowledge":true,"x_note":"n"},"a.b",[1,"two"],{"k":[3]}]`, `[16,2,{},"a.b"]`,
			`[48,3,{"timeout":50},"p.q",[],{"k":null}]`,
			`[48,4,{},"wamp.session.add_testament",["a.will",[7],{}],{"publish_options":{"retain":true}}]`)
		want := []string{
			`1 anonymous a.b {"acknowledge":true,"x_note":"n"} [1,"two"] {"k":[3]}`, `1 anonymous a.b - -`,
			`2 anonymous p.q {"timeout":50} [] {"k":null}`,
			`2 anonymous wamp.session.add_testament - ["a.will",[7],{}] {"publish_options":{"retain":true}}`,
			`3 anonymous a.will {"retain":true} [7]`,
		}
		if !slices.Equal(saw, want) {
			t.Errorf("%v: hooks have seen\n%s", s, strings.Join(saw, "\n"))
		}
	}
}

// A refused message reaches no receiver, and its sender gets the reason. An invalid verdict cannot
// break the protocol.
func TestRefusedMessages(t *testing.T) {
	answers := map[string]hook.Verdict{
		"a.no":      {Action: hook.Refuse, Error: "com.example.error.no", Text: "not today"},
		"a.bare":    {Action: hook.Refuse},
		"a.bad":     {Action: hook.Refuse, Error: "not a uri", Text: "\xff" + strings.Repeat("é", 1000)},
		"a.drop":    {Action: hook.Drop},
		"a.strange": {Action: 99},
	}
	counts := new(hook.Counts)
	c := clusterWithHooks(t, 2, &hook.Installed{
		Counts: counts,
		Hook:   hookFunc(func(m *hook.Message) hook.Verdict { return answers[string(m.URI)] }),
	})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	for i, uri := range []string{"a.no", "a.bare", "a.bad", "a.drop", "a.strange"} {
		c.SendAndSettle(b, fmt.Sprintf(`[32,%d,{},%q]`, 2*i+1, uri), fmt.Sprintf(`[64,%d,{},%q]`, 2*i+2, uri))
	}
	b.Received = nil
	long := `"` + "\ufffd" + strings.Repeat("é", 510) + `"`
	for _, x := range []struct{ sent, reads string }{
		{`[16,1,{},"a.no"]`, ""},
		{`[16,2,{"acknowledge":true},"a.no"]`, `[8,16,2,{},"com.example.error.no",["not today"]]`},
		{`[48,3,{},"a.no"]`, `[8,48,3,{},"com.example.error.no",["not today"]]`},
		{
			`[48,4,{},"a.bare"]`,
			`[8,48,4,{},"wamp.error.not_authorized",["cannot call \"a.bare\": rejected by a plugin hook"]]`,
		},
		{`[48,5,{},"a.bad"]`, `[8,48,5,{},"wamp.error.not_authorized",[` + long + `]]`},
		{`[16,6,{},"a.drop"]`, ""},
		{`[16,7,{"acknowledge":true},"a.drop"]`, `[17,7,`},
		{
			`[48,8,{},"a.drop"]`,
			`[8,48,8,{},"wamp.error.no_such_procedure",["cannot call \"a.drop\": the procedure is not registered; check its name and that its callee is connected"]]`,
		},
		{
			`[16,9,{"acknowledge":true},"a.strange"]`,
			`[8,16,9,{},"wamp.error.not_authorized",["cannot publish to \"a.strange\": rejected by a plugin hook"]]`,
		},
		{`[48,10,{},"wamp.session.add_testament",["a.no"]]`, `[8,48,10,{},"com.example.error.no",["not today"]]`},
		{`[48,11,{},"wamp.session.add_testament",["a.drop"]]`, `[50,11,{}]`},
	} {
		a.Received = nil
		c.SendAndSettle(a, x.sent)
		if got := strings.Join(a.Received, " "); (x.reads == "" && got != "") || !strings.HasPrefix(got, x.reads) {
			t.Errorf("%s got %s", x.sent, got)
		}
	}
	c.Disconnect(a)
	c.Settle()
	if len(b.Received) > 0 {
		t.Errorf("others have got %q", b.Received)
	}
	if counts.Refused != 7 || counts.Dropped != 4 || counts.Calls != 13 {
		t.Errorf("counted %+v", *counts)
	}
}

// A replaced payload reaches later hooks and all receivers, for every pair of serializers. An
// invalid replacement is not delivered.
func TestReplacedPayloads(t *testing.T) {
	replaced := map[string]string{
		"a.new": "\x92\xa3new\xc4\x02\x01\x02\x81\xa1k\x01", "a.none": "\x90\x80", "a.null": "\xc0\x81\xa1k\x01",
		"bad.cut": "\x92\x01", "bad.more": "\x91\x01\x80\x80", "bad.map": "\x81\xa1k\x01",
		"bad.key": "\x90\x81\x01\x01", "bad.text": "\x91\xa1\xff",
		"bad.deep": strings.Repeat("\x91", 2000) + "\x90",
		"bad.long": "\xc6\x01\x00\x00\x00" + strings.Repeat("x", 1<<24),
	}
	var last string
	c := clusterWithHooks(t, 2, &hook.Installed{Hook: hookFunc(func(m *hook.Message) hook.Verdict {
		return hook.Verdict{Action: hook.Replace, Payload: []byte(replaced[string(m.URI)])}
	})}, &hook.Installed{Hook: hookFunc(func(m *hook.Message) hook.Verdict {
		last = describeHookMessage(m)
		return hook.Verdict{}
	})})
	for _, from := range routertest.AllSerializers {
		a := c.Join("a", 0, 0, from)
		for _, to := range routertest.AllSerializers {
			b := c.Join("b", 1, 0, to)
			c.SendAndSettle(b, `[32,1,{"match":"prefix"},"a"]`, `[32,2,{"match":"prefix"},"bad"]`, `[64,3,{},"a.new"]`)
			b.Received = nil
			c.SendAndSettle(a, `[16,1,{},"a.new",["old"],{"old":1}]`, `[48,2,{},"a.new",["old"]]`)
			const payload = `["new","\u0000AQI="],{"k":1}]`
			if len(b.Received) != 2 || !strings.HasSuffix(b.Received[0], payload) ||
				!strings.HasSuffix(b.Received[1], payload) {
				t.Errorf("%v to %v: got %q", from, to, b.Received)
			}
			if !strings.HasSuffix(last, ` ["new","\u0000AQI="] {"k":1}`) {
				t.Errorf("the next hook has seen %s", last)
			}
			b.Received = nil
			c.SendAndSettle(a, `[16,3,{},"a.none",["old"]]`, `[16,4,{},"a.null",["old"]]`)
			if len(b.Received) != 2 || !strings.HasSuffix(b.Received[0], `"topic":"a.none"}]`) ||
				!strings.HasSuffix(b.Received[1], `"topic":"a.null"},[],{"k":1}]`) {
				t.Errorf("%v to %v: got %q", from, to, b.Received)
			}
			b.Received = nil
			a.Received = nil
			for uri := range replaced {
				if strings.HasPrefix(uri, "bad.") {
					c.SendAndSettle(a, fmt.Sprintf(`[16,5,{"acknowledge":true},%q,["old"]]`, uri))
				}
			}
			if len(b.Received) > 0 || len(a.Received) != 7 ||
				strings.Count(strings.Join(a.Received, ""), "wamp.error.unavailable") != 7 {
				t.Errorf("%v to %v: after an invalid replacement, the sender got %q and the receiver %q",
					from, to, a.Received, b.Received)
			}
			c.Disconnect(b)
			c.Settle()
		}
	}
}

// A payload with duplicate keys, which decoders may read differently, reaches neither hooks nor
// receivers.
func TestHooksSeeEachKeyOnce(t *testing.T) {
	c := clusterWithHooks(t, 1, &hook.Installed{Hook: hookFunc(func(m *hook.Message) hook.Verdict {
		return hook.Verdict{}
	})})
	many := "\xde\x00\x14"
	twice := "\xde\x00\x14"
	for i := range 20 {
		many += "\xa1" + string(rune('a'+i)) + "\x01"
		twice += "\xa1" + string(rune('a'+i%19)) + "\x01"
	}
	for payload, passes := range map[string]bool{
		"\x91\x82\xa1a\x01\xa1b\x01": true, "\x91\x82\xa1a\x01\xa1a\x02": false,
		"\x91\x82\xa1a\x01\xd9\x01a\x02": false, "\x91\x82\xa1a\x01\xc4\x01a\x02": false,
		"\x91\x82\x07\x01\xa17\x02": false, "\x91\x82\x07\x01\xcc\x07\x02": false, "\x91\x82\xff\x01\xa2-1\x02": false,
		"\x91\x92\x81\xa1a\x01\x81\xa1a\x02": true,
		"\x90\x82\xa1a\x01\xa1a\x02":         false, "\x90\x82\xa1a\x81\xa1a\x01\xa1b\x81\xa1a\x01": true,
		"\x90\x81\xa1a\x91\x82\xa1b\x01\xa1b\x01": false,
		"\x91" + many: true, "\x91" + twice: false,
	} {
		a := c.Join("a", 0, 0, wamp.MsgPack)
		head := "\x95\x10\x01\x81\xabacknowledge\xc3\xa3a.b"
		if payload[0] == 0x90 {
			head = "\x96" + head[1:]
		}
		a.SendRaw([]byte(head + payload))
		c.Settle()
		if len(a.Received) != 1 || strings.HasPrefix(a.Received[0], "[17,") != passes ||
			(!passes && !strings.Contains(a.Received[0], "duplicate key")) {
			t.Errorf("%q got %q", payload, a.Received)
		}
	}
	a := c.Join("a", 0, 0, wamp.JSON)
	c.SendAndSettle(a, `[16,1,{"acknowledge":true},"a.b",[],{"k":[{"n":1,"n":2}]}]`)
	if len(a.Received) != 1 || !strings.Contains(a.Received[0], "duplicate key") {
		t.Errorf("want a duplicate key error, got %q", a.Received)
	}
}

// Hooks evaluate each part of a progressive call. If a later part is refused, the callee is
// notified that the call has ended.
func TestHooksEvaluateEachProgressiveCall(t *testing.T) {
	c := clusterWithHooks(t, 2, &hook.Installed{Hook: hookFunc(func(m *hook.Message) hook.Verdict {
		if bytes.Contains(m.Payload, []byte("bad")) {
			return hook.Verdict{Action: hook.Refuse, Error: "com.example.bad", Text: "a bad part"}
		}
		return hook.Verdict{}
	})})
	open := func(name string, node int) *routertest.Client {
		x := c.Connect(name, node, 0, wamp.JSON, 0)
		c.SendAndSettle(x, `[1,"r",`+routertest.EveryFeature+`]`)
		x.Received = nil
		return x
	}
	a := open("a", 0)
	b := open("b", 1)
	c.SendAndSettle(b, `[64,1,{},"p.q"]`)
	b.Received = nil
	c.SendAndSettle(a,
		`[48,1,{"progress":true},"p.q",["one"]]`, `[48,1,{"progress":true},"p.q",["bad"]]`, `[48,1,{},"p.q",["three"]]`)
	if len(a.Received) != 1 || a.Received[0] != `[8,48,1,{},"com.example.bad",["a bad part"]]` {
		t.Errorf("the caller reads %q", a.Received)
	}
	if len(b.Received) != 2 || !strings.HasSuffix(b.Received[0], `["one"]]`) ||
		!strings.HasPrefix(b.Received[1], "[69,") {
		t.Errorf("the callee reads %q", b.Received)
	}
	if c.PendingOperationCount() != 0 {
		t.Error("something of the call is left")
	}
}

// A hook is called only for messages that match its filters. Under report_only, its verdicts have
// no effect.
func TestHookFiltersAndReportOnly(t *testing.T) {
	rules, err := auth.NewRules([]auth.Rule{
		{URI: "wamp.session.", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish)},
		{URI: "a..c", Match: wamp.Wildcard, Allow: auth.ActionsOf(auth.Publish)},
	})
	if err != nil {
		t.Fatal(err)
	}
	var counts [4]hook.Counts
	no := hookFunc(func(*hook.Message) hook.Verdict { return hook.Verdict{Action: hook.Refuse} })
	fails := hookFunc(func(*hook.Message) hook.Verdict { return hook.Verdict{Action: hook.Refuse, Failed: true} })
	c := clusterWithHooks(t, 1,
		&hook.Installed{Hook: no, ReportOnly: true, Realms: []string{"other", "tenant.*"}, Counts: &counts[0]},
		&hook.Installed{
			Hook:       no,
			ReportOnly: true,
			Realms:     []string{"r"},
			Counts:     &counts[1],
		}, &hook.Installed{Hook: fails, Open: true, Counts: &counts[2]},
		&hook.Installed{Hook: no, URIs: rules, Counts: &counts[3]})
	a := c.Join("a", 0, 0, wamp.JSON)
	c.SendAndSettle(a,
		`[16,1,{"acknowledge":true},"a.b"]`, `[16,2,{"acknowledge":true},"a.b.c"]`, `[48,3,{},"wamp.session.kill",[1]]`)
	if len(a.Received) != 3 || !strings.HasPrefix(a.Received[0], "[17,1,") ||
		!strings.HasPrefix(a.Received[1], "[8,16,2,") || !strings.HasPrefix(a.Received[2], "[8,48,3,") {
		t.Errorf("got %q", a.Received)
	}
	tenant := c.Connect("t", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(tenant, `[1,"tenant.x",`+routertest.NoFeatures+`]`, `[16,1,{},"a.b"]`)
	for i, want := range []hook.Counts{
		{Calls: 1, Refused: 1}, {Calls: 2, Refused: 2}, {Calls: 3, Failed: 3}, {Calls: 1, Refused: 1},
	} {
		if counts[i] != want {
			t.Errorf("hook %d has counted %+v", i, counts[i])
		}
	}
}

// A session whose messages keep making hooks fail is closed. Occasional failures and other sessions
// are unaffected.
func TestRepeatedHookFailuresEndSession(t *testing.T) {
	c := clusterWithHooks(t, 1, &hook.Installed{Hook: hookFunc(func(m *hook.Message) hook.Verdict {
		return hook.Verdict{Action: hook.Refuse, Failed: string(m.URI) == "a.trap"}
	})})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 0, 0, wamp.JSON)
	for i := range worker.MaxFaults {
		c.SendAndSettle(b, fmt.Sprintf(`[16,%d,{},"a.trap"]`, i+1))
		c.Now += worker.FaultsTime / worker.MaxFaults * 3 / 2
	}
	if b.Closed {
		t.Error("a session with occasional hook failures was closed")
	}
	for i := range worker.MaxFaults - 1 {
		c.SendAndSettle(a, fmt.Sprintf(`[48,%d,{},"a.trap"]`, i+1))
	}
	if a.Closed {
		t.Error("a session ended too early")
	}
	a.Received = nil
	c.SendAndSettle(a, `[48,1000,{},"wamp.session.add_testament",["a.trap"]]`)
	// the CALL itself is refused, and nothing fails
	if len(a.Received) != 1 || !strings.HasPrefix(a.Received[0], "[8,48,1000") {
		t.Errorf("got %q", a.Received)
	}
	c.SendAndSettle(a, `[48,1001,{},"a.trap"]`)
	if !a.Closed || !strings.Contains(strings.Join(a.Received, ""), "50 messages from this session within 10 s") {
		t.Errorf("want the session closed with the reason, got %q", a.Received)
	}
	c.SendAndSettle(b, `[48,1000,{},"a.other"]`)
	if b.Closed {
		t.Error("another session ended, too")
	}
}

func TestHookAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		counts := new(hook.Counts)
		b.Worker.SetHooks([]*hook.Installed{
			{
				Hook:   hookFunc(func(m *hook.Message) hook.Verdict { return hook.Verdict{} }),
				Counts: counts,
				Clock:  func() int64 { return 0 },
			},
		})
		b.Join(s, `[32,1,{},"a.b"]`)
		pub, _ := b.Join(s)
		m := routertest.EncodeFromJSON(t, s, `[16,1,{"acknowledge":true},"a.b",`+routertest.SamplePayloadJSON+`]`)
		b.ExpectNoAllocs("a publication that a hook lets pass", func() { b.FeedMessage(pub, m) })
		callee, _ := b.Join(wamp.MsgPack, `[64,1,{},"p.q"]`)
		call := routertest.EncodeFromJSON(t, s, `[48,1,{},"p.q",`+routertest.SamplePayloadJSON+`]`)
		var yields [512][]byte
		for i := range yields {
			yields[i] = routertest.EncodeFromJSON(t, wamp.MsgPack, fmt.Sprintf(`[70,%d,{}]`, i+1))
		}
		i := 0
		b.ExpectNoAllocs("a call that a hook lets pass", func() {
			b.FeedMessage(pub, call)
			b.FeedMessage(callee, yields[i])
			i++
		})
		if counts.Calls == 0 || b.Worker.Pending() != 0 {
			t.Error("the hook was not called, or a call did not end")
		}
	}
}

func TestHooksCannotRefuseTheCallsOfAMove(t *testing.T) {
	refuse := hookFunc(func(*hook.Message) hook.Verdict { return hook.Verdict{Action: hook.Refuse} })
	c := clusterWithHooks(t, 1, &hook.Installed{Hook: refuse})

	for _, procedure := range []string{wamp.ProcedureUnconfirmed, wamp.ProcedureReplace} {
		a := c.Join(procedure, 0, 0, wamp.JSON)
		c.SendAndSettle(a, fmt.Sprintf(`[48,1,{},%q,["forged"]]`, procedure))

		if len(a.Received) != 1 || !strings.Contains(a.Received[0], "the argument") {
			t.Errorf("a call of %s got %q, want the procedure's own error", procedure, a.Received)
		}
	}
}
