package worker_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// P2: one frame however many subscriptions match on the other node, and one post per worker.
func TestOneFramePerNodeAndWorkerP2(t *testing.T) {
	c := routertest.New(t, 3, 2, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	var all []*routertest.Client
	for i := range 12 {
		b := c.Join("b", i%3, i/3%2, wamp.JSON)
		c.SendAndSettle(b, `[32,1,{},"a.b.c"]`, `[32,2,{"match":"prefix"},"a.b"]`, `[32,3,{"match":"wildcard"},"a..c"]`)
		b.Received = nil
		all = append(all, b)
	}
	c.SendAndSettle(a, `[16,1,{},"a.b.c",[1]]`)
	for _, b := range all {
		if len(b.Received) != 3 {
			t.Errorf("%d events, want 3: %q", len(b.Received), b.Received)
		}
	}
	if c.Nodes[0].ForwardedFrameCount != 2 || c.Nodes[0].PostedFrameCount != 1 {
		t.Errorf("%d frames, %d posts; want 2 and 1", c.Nodes[0].ForwardedFrameCount, c.Nodes[0].PostedFrameCount)
	}
	for _, n := range c.Nodes[1:] {
		if n.ForwardedFrameCount != 0 || n.PostedFrameCount != 0 {
			t.Errorf("node %d sent %d frames and %d posts, but received frames must not be forwarded",
				n.Index, n.ForwardedFrameCount, n.PostedFrameCount)
		}
	}
	c.SendAndSettle(a, `[16,2,{},"nobody.listens",[1]]`)
	if c.Nodes[0].ForwardedFrameCount != 2 {
		t.Error("a publication went to a node without interest")
	}
}

// P18: each subscriber of each kind gets its own details.
func TestEachMatchPolicyGetsItsOwnDetailsP18(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.MsgPack)
	var exact, prefix []*routertest.Client
	for i := range 50 {
		exact = append(exact, c.Join("e", 0, 0, routertest.AllSerializers[i%3]))
		c.SendAndSettle(exact[i], `[32,1,{},"a.b"]`)
		prefix = append(prefix, c.Join("p", 0, 0, routertest.AllSerializers[i%3]))
		c.SendAndSettle(prefix[i], `[32,1,{"match":"prefix"},"a"]`)
	}
	for n := range 20 {
		c.SendAndSettle(a, fmt.Sprintf(`[16,%d,{"disclose_me":%v},"a.b",[%d]]`, n+1, n%2 == 0, n))
	}
	for i := range exact {
		for n := range 20 {
			e := exact[i].Received[n+1]
			p := prefix[i].Received[n+1]
			if strings.Contains(e, "topic") || !strings.Contains(p, `"topic":"a.b"`) ||
				strings.Contains(e, "publisher") != (n%2 == 0) ||
				!strings.HasSuffix(e, fmt.Sprintf("[%d]]", n)) {
				t.Fatalf("wrong details: %s, %s", e, p)
			}
		}
	}
}

// P23, SER-08: between the same serializers the payload's bytes go through untouched: odd widths,
// map order, bignums, extensions.
func TestPayloadBytesAreNotTouchedP23(t *testing.T) {
	payloads := map[wamp.Serializer]string{
		wamp.MsgPack: "\x93\xcf\x00\x00\x00\x00\x00\x00\x00\x01\xd4\x05\x00\x82\xa1b\x01\xa1a\x02",
		wamp.CBOR:    "\x83\x1b\x00\x00\x00\x00\x00\x00\x00\x01\xc2\x49\x01\x00\x00\x00\x00\x00\x00\x00\x00\xbf\x61b\x01\x61a\x02\xff",
		wamp.JSON:    `[ 1.0e0 , {"b":1 ,"a":12345678901234567890123}]`,
	}
	headerBytes := map[wamp.Serializer][2]string{
		wamp.MsgPack: {"\x95\x10\x01\x80\xa3a.b", "\x95\x30\x01\x80\xa3p.q"},
		wamp.CBOR:    {"\x85\x10\x01\xa0\x63a.b", "\x85\x18\x30\x01\xa0\x63p.q"},
		wamp.JSON:    {`[16,1,{},"a.b",`, `[48,1,{},"p.q",`},
	}
	for _, s := range routertest.AllSerializers {
		for _, nodes := range []int{1, 2} {
			c := routertest.New(t, nodes, 1, 0, session.Limits{})
			a := c.Join("a", 0, 0, s)
			b := c.Join("b", nodes-1, 0, s)
			c.SendAndSettle(b, `[32,1,{},"a.b"]`, `[64,2,{},"p.q"]`)
			var got [][]byte
			b.OnReceive = func(_ string, m []byte) { got = append(got, bytes.Clone(m)) }
			for _, head := range headerBytes[s] {
				m := head + payloads[s]
				if s == wamp.JSON {
					m += "]"
				}
				a.SendRaw([]byte(m))
				c.Settle()
			}
			if len(got) != 2 || !bytes.Contains(got[0], []byte(payloads[s])) ||
				!bytes.Contains(got[1], []byte(payloads[s])) {
				t.Errorf("%v over %d nodes: %q", s, nodes, got)
			}
		}
	}
}

// IDS-01, IDS-02, IDS-03: session and publication ids are spread over the whole range, unique, and
// name the worker.
func TestIDsAreUniformIDS02IDS03(t *testing.T) {
	c := routertest.New(t, 1, 3, 0, session.Limits{})
	seen := map[uint64]bool{}
	high := 0
	check := func(id uint64) {
		if !wamp.ValidID(id) || seen[id] {
			t.Fatalf("id %d is out of range or a duplicate", id)
		}
		seen[id] = true
		if id > 1<<49 {
			high++
		}
	}
	for i := range 999 {
		a := c.Connect("a", 0, i%3, wamp.JSON, 0)
		a.Send(`[1,"r",{"roles":{"publisher":{}}}]`)
		a.Send(`[16,1,{"acknowledge":true},"a.b"]`)
		var session, publication, request uint64
		if _, err := fmt.Sscanf(a.Received[0], "[2,%d,", &session); err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Sscanf(a.Received[1], "[17,%d,%d]", &request, &publication); err != nil {
			t.Fatal(err)
		}
		check(session)
		check(publication)
		if session%3 != uint64(i%3) {
			t.Errorf("session %d does not lead to worker %d", session, i%3)
		}
	}
	if high < 1800 {
		t.Errorf("%d of 1998 ids are above 2^49", high)
	}
}

// IDS-08: request ids wrap from 2^53 to 1.
func TestRequestIDsWrapIDS08(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	a.Send(`[1,"strict",{"roles":{"publisher":{}}}]`)
	w := c.Nodes[0].Workers[0]
	w.SetLastRequest(a.ID, wamp.MaxID-1)
	a.Received = nil
	a.Send(`[16,9007199254740992,{"acknowledge":true},"a.b"]`)
	a.Send(`[16,1,{"acknowledge":true},"a.b"]`)
	if len(a.Received) != 2 || !strings.HasPrefix(a.Received[1], "[17,1,") {
		t.Errorf("got %q", a.Received)
	}
}

// PUB-10, CAL-06, PCR-06, P8: order over topics, procedures and nodes, with all queues shuffled.
func TestOrderPUB10CAL06P8(t *testing.T) {
	const n = 1500
	for seed := uint64(1); seed <= 3; seed++ {
		c := routertest.New(t, 2, 2, seed, session.Limits{})
		a := c.Join("a", 0, 1, wamp.MsgPack)
		b := c.Join("b", 1, 0, wamp.CBOR)
		c.SendAndSettle(b,
			`[32,1,{},"t.0"]`, `[32,2,{},"t.1"]`, `[32,3,{"match":"prefix"},"u"]`, `[64,4,{},"p.0"]`, `[64,5,{},"p.1"]`)
		b.Received = nil
		for i := range n {
			a.Send(fmt.Sprintf(`[16,%d,{},"%s",["e%d"]]`, 2*i+1, []string{"t.0", "t.1", "u.x"}[i%3], i))
			a.Send(fmt.Sprintf(`[48,%d,{"receive_progress":true},"p.%d",["c%d"]]`, 2*i+2, i%2, i))
			c.Step()
		}
		c.Settle()
		events := 0
		calls := 0
		for _, m := range b.Received {
			switch {
			case strings.HasPrefix(m, "[36,") && strings.HasSuffix(m, fmt.Sprintf(`["e%d"]]`, events)):
				events++
			case strings.HasPrefix(m, fmt.Sprintf("[68,%d,", calls+1)) &&
				strings.HasSuffix(m, fmt.Sprintf(`["c%d"]]`, calls)):
				calls++
			}
		}
		if events != n || calls != n || len(b.Received) != 2*n {
			t.Errorf("%d events and %d calls in order, of %d messages", events, calls, len(b.Received))
		}
		a.Received = nil
		for i := range n {
			b.Send(fmt.Sprintf(`[70,1,{"progress":true},[%d]]`, i))
			c.Step()
		}
		c.Settle()
		for i, m := range a.Received {
			if m != fmt.Sprintf(`[50,2,{"progress":true},[%d]]`, i) {
				t.Fatalf("result %d is %s", i, m)
			}
		}
		if len(a.Received) != n {
			t.Errorf("%d results", len(a.Received))
		}
	}
}

// SHR-06: the random policy selects all callees about equally often.
func TestRandomPolicySHR06(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	var callees []*routertest.Client
	for range 3 {
		b := c.Join("b", 0, 0, wamp.JSON)
		c.SendAndSettle(b, `[64,1,{"invoke":"random"},"p.q"]`)
		callees = append(callees, b)
	}
	for i := range 3000 {
		a.Send(fmt.Sprintf(`[48,%d,{},"p.q"]`, i+1))
	}
	for _, b := range callees {
		if n := len(b.Received) - 1; n < 850 || n > 1150 { // 1000 expected, standard deviation 26
			t.Errorf("%d calls of 3000 went to one of three", n)
		}
	}
}

// P26, ANN-01: every feature that WELCOME announces has scenarios.
func TestAnnouncedFeaturesHaveScenariosP26(t *testing.T) {
	rows := map[string][]string{
		"publisher_exclusion": {"XME-01", "XME-02", "XME-03"},
		"subscriber_blackwhite_listing": {
			"BWL-01", "BWL-02", "BWL-03", "BWL-04", "BWL-05", "BWL-06", "BWL-07", "BWL-09",
		},
		"publisher_identification":   {"PID-01", "PID-02", "PID-03", "PID-04"},
		"publication_trustlevels":    {"PTL-01"},
		"call_trustlevels":           {"CTL-01"},
		"pattern_based_subscription": {"PBS-02", "PBS-03", "PBS-04", "PBS-05", "PBS-06", "PBS-08", "PBS-10"},
		"progressive_call_results":   {"PCR-01", "PCR-03", "PCR-04", "PCR-07", "PCR-08", "PCR-09"},
		"call_canceling":             {"CAN-01", "CAN-02", "CAN-03", "CAN-04", "CAN-05", "CAN-09", "CAN-10"},
		"caller_identification":      {"CID-01", "CID-02", "CID-03", "CID-04", "CID-05"},
		"pattern_based_registration": {"PBR-01", "PBR-02", "PBR-03", "PBR-04", "PBR-05", "PBR-06", "PBR-09"},
		"progressive_call_invocations": {
			"PCI-01", "PCI-02", "PCI-03", "PCI-04", "PCI-05", "PCI-06", "PCI-07", "PCI-08", "PCI-09", "PCI-10",
			"PCI-11", "PCI-12", "PCI-13",
		},
		"call_timeout": {"TMO-01", "TMO-02", "TMO-03", "TMO-04", "TMO-05", "TMO-06", "PCR-11"},
		"call_reroute": {"RER-01", "RER-02", "RER-03", "RER-04", "RER-05"},
		"payload_passthru_mode": {
			"PPT-01", "PPT-02", "PPT-04", "PPT-05", "PPT-06", "PPT-07", "PPT-08", "PPT-09", "PPT-10",
		},
		"shared_registration": {
			"SHR-01", "SHR-03", "SHR-04", "SHR-05", "SHR-07", "SHR-08", "SHR-09", "SHR-11",
		},
		"sharded_registration": {"SHD-01"},
		"registration_meta_api": {
			"RMA-01", "RMA-02", "RMA-03", "RMA-05", "RMA-06", "RMA-07", "RMA-08", "RMA-09",
		},
		// internal/testing/conformance covers the subscriber queries
		"subscription_meta_api":   {"UMA-01", "UMA-02", "UMA-03", "UMA-04", "UMA-05", "UMA-07"},
		"registration_revocation": {"RRV-01", "RRV-02", "RRV-03", "RRV-04"},
		"subscription_revocation": {"SRV-01", "SRV-02", "SRV-03"},
		// internal/testing/conformance covers the kill procedures
		"session_meta_api": {"SMA-01", "SMA-02", "SMA-03", "SMA-04", "SMA-05", "SMA-06", "SMA-07", "SMA-15"},
		// the other rows need replicas; see internal/testing/conformance
		"event_history":      {"EVH-04", "EVH-13"},
		"x_resume":           {"X1"}, // delivery needs a cluster; see broker/eventstore
		"x_presence":         {"x_presence"},
		"x_volatile":         {"x_volatile"},
		"x_heartbeat":        {"x_heartbeat"},
		"x_repeat":           {"x_repeat"},
		"x_run":              {"x_run"},
		"x_late_response":    {"x_late_response"},
		"event_retention":    {"RET-01", "RET-02", "RET-03", "RET-04", "RET-05", "RET-06", "RET-07"},
		"testament_meta_api": {"TST-01", "TST-02", "TST-03", "TST-04", "TST-05", "TST-06", "TST-07"},
	}
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	var titles strings.Builder
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(b)) {
			if strings.HasPrefix(line, "== ") {
				titles.WriteString(line)
			}
		}
	}
	for _, key := range append(wamp.BrokerFeatures(), wamp.DealerFeatures()...) {
		if len(rows[key]) == 0 {
			t.Errorf("%s is announced, but no rows are known for it", key)
		}
		for _, row := range rows[key] {
			if !strings.Contains(titles.String(), row) {
				t.Errorf("%s is announced, but no scenario covers %s", key, row)
			}
		}
	}
}

// HND-14: the worker requests a wake-up for its earliest deadline, and another one after each
// wake-up.
func TestWakeUpsHND14(t *testing.T) {
	b := routertest.NewBench(t, 1)
	wake := func(fx []session.Effect) (at int64) {
		for i := range fx {
			if fx[i].Kind == session.FxWakeAt {
				at = fx[i].N
			}
		}
		return at
	}
	step := func(in worker.Input) []session.Effect {
		b.Effects = b.Worker.Step(&in, b.Effects[:0])
		return b.Effects
	}
	if at := wake(step(worker.Input{Kind: worker.InOpened, Now: 100, Conn: 1, Serializer: wamp.JSON})); at !=
		100+int64(worker.DefaultHelloTimeout) {
		t.Errorf("woken at %d", at)
	}
	if at := wake(step(worker.Input{Kind: worker.InOpened, Now: 200, Conn: 2, Serializer: wamp.JSON})); at != 0 {
		t.Errorf("requested a later wake-up at %d", at)
	}
	if at := wake(step(worker.Input{Kind: worker.InTick, Now: 50})); at != 100+int64(worker.DefaultHelloTimeout) {
		t.Errorf("woken too early, and then at %d", at)
	}
	if at := wake(step(worker.Input{Kind: worker.InTick, Now: 100 + int64(worker.DefaultHelloTimeout)})); at !=
		200+int64(worker.DefaultHelloTimeout) {
		t.Errorf("then at %d", at)
	}
}

func TestTooManySessions(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{Sessions: 2})
	for i := range 3 {
		conn := c.Connect("a", 0, 0, wamp.JSON, 0)
		if conn.Closed != (i == 2) {
			t.Errorf("connection %d: closed is %v", i, conn.Closed)
		}
	}
}

// HELLO has a lower size limit than later messages.
func TestMessageBounds(t *testing.T) {
	b := routertest.NewBench(t, 1)
	fx := b.Step(worker.Input{Kind: worker.InOpened, Conn: 1, Serializer: wamp.JSON})
	if fx[0].Kind != session.FxSetMessageLimit || fx[0].N != worker.DefaultHelloBytes {
		t.Errorf("before HELLO: %+v", fx[0])
	}
	fx = b.FeedMessage(1, []byte(`[1,"r",`+routertest.CancelAndProgressFeatures+`]`))
	if fx[0].Kind != session.FxSetMessageLimit || fx[0].N != worker.DefaultMessageBytes ||
		fx[1].Kind != session.FxSend {
		t.Errorf("behind HELLO: %+v", fx)
	}
}

// An idle session with one subscription uses little memory in this package and its dependencies.
func TestMemoryPerIdleSession(t *testing.T) {
	if n := worker.SessionBytes; n > 176 {
		t.Errorf("session and receiver are %d bytes", n)
	}
	if testing.Short() {
		t.Skip("fills memory")
	}
	const n = 50_000
	b := routertest.NewBench(t, 1)
	hello := []byte(`[1,"r",{"roles":{"subscriber":{}}}]`)
	sub := []byte(`[32,1,{},"a.b"]`)
	before := testutil.LiveHeap()
	for c := session.Conn(1); c <= n; c++ {
		b.Step(worker.Input{Kind: worker.InOpened, Conn: c, Serializer: wamp.MsgPack - 1})
		b.FeedMessage(c, hello)
		b.ApplyProposals(b.FeedMessage(c, sub))
	}
	for b.Worker.NextTimer() != 0 { // the deadlines of HELLO have passed
		b.Worker.Step(&worker.Input{Kind: worker.InTick, Now: b.Worker.NextTimer()}, nil)
	}
	b.Worker.DropTimers()
	each := (testutil.LiveHeap() - before) / n
	t.Logf("%d bytes per session", each)
	if each > 316 {
		t.Errorf("%d bytes per session, want 316 at most", each)
	}
	runtime.KeepAlive(b)
}

// A frame states its number of payload values, so trailing bytes after an empty payload are
// rejected.
func TestFramesWithoutPayload(t *testing.T) {
	b := wire.AppendFrame(nil,
		&wire.Frame{Kind: wire.Reply, Session: 1, Serializer: wamp.JSON, Payload: codec.Payload{}})
	var f wire.Frame
	if f.Parse(b) != nil || f.Parse(append(b, '[', ']')) == nil {
		t.Error("bytes that no value accounts for are accepted")
	}
}

// A reply is accepted only from the called node, and for the calling session.
func TestReplyFromWrongNodeOrSessionIsIgnored(t *testing.T) {
	c := routertest.New(t, 3, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	c.SendAndSettle(b, `[64,1,{},"p.q"]`)
	c.SendAndSettle(a, `[48,1,{},"p.q"]`)
	w := c.Nodes[0].Workers[0]
	var call uint64
	for _, id := range w.CallIDs() {
		call = id
	}
	session := w.SessionOf(a.ID)
	forge := func(node route.NodeSlot, f wire.Frame) {
		f.Serializer = wamp.JSON
		c.Nodes[0].Feed(0, worker.Input{Kind: worker.InFrame, Node: node, Bytes: wire.AppendFrame(nil, &f)})
		c.Settle()
	}
	forge(routertest.SlotOf(0, 2), wire.Frame{Kind: wire.Reply, Session: session, Call: call})
	forge(0, wire.Frame{Kind: wire.Error, Session: session, Call: call, URI: []byte("e.r")})
	forge(routertest.SlotOf(0, 1), wire.Frame{Kind: wire.Reply, Session: session + 1, Call: call})
	forge(routertest.SlotOf(0, 1), wire.Frame{Kind: wire.Reply, Session: session, Call: call + 1})
	if len(a.Received) != 0 || w.Stats().RepliesLate != 4 {
		t.Errorf("forged replies were delivered: %q", a.Received)
	}
	c.SendAndSettle(b, `[70,1,{},["mine"]]`)
	if len(a.Received) != 1 {
		t.Errorf("the real reply was not delivered: %q", a.Received)
	}
}

// CAN-02: a call that was killed while its callee refuses it ends; it does not go to another.
func TestKilledCallIsNotTriedAgainCAN02(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	d := c.Join("d", 1, 0, wamp.JSON)
	c.SendAndSettle(b, `[64,1,{"invoke":"first","concurrency":1},"p.q"]`)
	c.SendAndSettle(d, `[64,1,{"invoke":"first"},"p.q"]`)
	c.SendAndSettle(a, `[48,1,{},"p.q"]`)
	d.Received = nil
	a.Send(`[48,2,{},"p.q"]`)
	a.Send(`[49,2,{"mode":"kill"}]`)
	c.Settle()
	if len(d.Received) != 0 || len(a.Received) != 1 ||
		a.Received[0] != `[8,48,2,{},"wamp.error.canceled",["the call to \"p.q\" was canceled by the caller"]]` {
		t.Errorf("the caller got %q, the other callee %q", a.Received, d.Received)
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}

// LEV-04, LEV-01, P3: a loss that only one of two nodes notices ends the calls on both.
func TestOneSidedLossEndsCallsOnBothSidesLEV04(t *testing.T) {
	for loser, reason := range []string{
		`the callee's node is unreachable; the call may have run`,
		`the callee left or lost its connection; the call may have run`,
	} {
		wantError := fmt.Sprintf(`[8,48,1,{},"wamp.error.canceled",["the call to \"p.q\" failed: %s"]]`, reason)
		c := routertest.New(t, 2, 1, 0, session.Limits{})
		a := c.Join("a", 0, 0, wamp.JSON)
		b := c.Join("b", 1, 0, wamp.JSON)
		c.SendAndSettle(b, `[64,1,{},"p.q"]`)
		c.SendAndSettle(a, `[48,1,{},"p.q"]`)
		b.Received = nil
		c.Nodes[loser].Feed(0, worker.Input{Kind: worker.InNodeLost, Node: 1})
		c.Settle()
		if len(a.Received) != 1 || a.Received[0] != wantError || len(b.Received) != 1 ||
			b.Received[0] != `[69,1,{"mode":"killnowait"}]` {
			t.Errorf("node %d lost the other: the caller got %q, the callee %q", loser, a.Received, b.Received)
		}
		if n := c.PendingOperationCount(); n != 0 {
			t.Errorf("%d records are left", n)
		}
	}
}

// CAN-01, LEV-01: an interrupted callee gets no second INTERRUPT when its caller's node is lost.
func TestKilledInvocationIsInterruptedOnce(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	c.SendAndSettle(b, `[64,1,{},"p.q"]`)
	c.SendAndSettle(a, `[48,1,{},"p.q"]`)
	b.Received = nil
	c.SendAndSettle(a, `[49,1,{"mode":"kill"}]`)
	c.Nodes[1].Feed(0, worker.Input{Kind: worker.InNodeLost, Node: 1})
	c.Settle()
	if len(b.Received) != 1 || b.Received[0] != `[69,1,{"mode":"kill"}]` {
		t.Errorf("the callee got %q", b.Received)
	}
	if len(a.Received) != 1 ||
		a.Received[0] != `[8,48,1,{},"wamp.error.canceled",["the call to \"p.q\" was canceled by the caller"]]` ||
		c.PendingOperationCount() != 0 {
		t.Errorf("the caller got %q, %d records are left", a.Received, c.PendingOperationCount())
	}
}

// Calls go to nodes that can be reached where there are any, until the other is back.
func TestCallsAvoidLostNodes(t *testing.T) {
	c := routertest.New(t, 3, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	d := c.Join("d", 2, 0, wamp.JSON)
	c.SendAndSettle(b, `[64,1,{"invoke":"first"},"p.q"]`)
	c.SendAndSettle(d, `[64,1,{"invoke":"first"},"p.q"]`)
	c.Nodes[0].Feed(0, worker.Input{Kind: worker.InNodeLost, Node: routertest.SlotOf(0, 1)})
	c.SendAndSettle(a, `[48,1,{},"p.q"]`)
	if len(d.Received) != 2 || len(b.Received) != 1 {
		t.Errorf("the call went to the lost node: %q, %q", b.Received, d.Received)
	}
	c.Nodes[0].Feed(0, worker.Input{Kind: worker.InNodeUp, Node: routertest.SlotOf(0, 1)})
	c.SendAndSettle(a, `[48,2,{},"p.q"]`)
	if len(b.Received) != 2 {
		t.Errorf("the call did not go to the node that is back: %q, %q", b.Received, d.Received)
	}
}

// A full link pauses a publisher only while the peer is reachable, so a partition does not block
// the publishers on this side.
func TestLostNodePausesNoPublisher(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	c.SendAndSettle(b, `[32,1,{},"a.b"]`)
	n := c.Nodes[0]
	publish := func(what string, paused bool) {
		t.Helper()
		c.SendAndSettle(a, `[16,1,{},"a.b"]`)
		if a.Paused != paused {
			t.Errorf("%s: paused is %v", what, a.Paused)
		}
	}
	n.Feed(0, worker.Input{Kind: worker.InLinkPressure, Node: routertest.SlotOf(0, 1), On: true})
	publish("its link is full", true)
	n.Feed(0, worker.Input{Kind: worker.InNodeLost, Node: routertest.SlotOf(0, 1)})
	publish("it is lost", false)
	n.Feed(0, worker.Input{Kind: worker.InLinkPressure, Node: routertest.SlotOf(0, 1), On: true})
	publish("it is lost, and another lane is full", false)
	n.Feed(0, worker.Input{Kind: worker.InNodeUp, Node: routertest.SlotOf(0, 1)})
	publish("it is back", false)
	n.Feed(0, worker.Input{Kind: worker.InLinkPressure, Node: routertest.SlotOf(0, 1), On: true})
	publish("and its link is full still", true)
	n.Feed(0, worker.Input{Kind: worker.InLinkPressure, Node: routertest.SlotOf(0, 1)})
	publish("it has drained", false)
}

// A full link pauses a publisher as long as it makes progress. A stuck link pauses it only once,
// for a second, even if heartbeats arrive. A suspended node, or a network that passes only small
// packets, must not block publications to other nodes. Once the link moves, publishers wait for it
// again.
func TestStuckLinkPausesPublisherOnce(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 1, 0, wamp.JSON)
	c.SendAndSettle(b, `[32,1,{},"a.b"]`)
	n := c.Nodes[0]
	const pause = int64(worker.MaxDefaultPause)
	full := func(on bool) {
		n.Feed(0, worker.Input{Kind: worker.InLinkPressure, Node: routertest.SlotOf(0, 1), On: on})
	}
	tick := func(by int64) {
		c.Now += by
		n.Feed(0, worker.Input{Kind: worker.InTick})
		c.Settle()
	}
	publish := func(what string, paused bool) {
		t.Helper()
		c.SendAndSettle(a, `[16,1,{},"a.b"]`)
		if a.Paused != paused {
			t.Errorf("%s: paused is %v", what, a.Paused)
		}
	}
	full(true)
	publish("its link is full", true)
	for range 10 {
		tick(10 * pause)
		full(true)
		if !a.Paused {
			t.Fatal("the publisher was resumed although the full link makes progress")
		}
	}
	for range 21 {
		tick(pause)
	}
	if a.Paused {
		t.Fatal("the publisher waits for a link that stands still")
	}
	publish("it still stands still", false)
	full(true)
	publish("it moves, but has not drained", true)
	full(false)
	full(true)
	publish("it has drained, and is full again", true)
	before := n.Workers[0].Timers()
	for range 1000 {
		full(false)
		full(true)
		publish("full again and again", true)
	}
	if more := n.Workers[0].Timers() - before; more > 0 {
		t.Errorf("%d timers more for one link", more)
	}
}

// Senders stay paused as long as a slow receiver, local or remote, keeps reading. A stuck receiver
// pauses them only once.
func TestSlowReaderKeepsSendersPausedP13(t *testing.T) {
	for _, far := range []int{0, 1} {
		c := routertest.New(t, 2, 1, 0, session.Limits{})
		a := c.Join("a", 0, 0, wamp.JSON)
		b := c.Join("b", far, 0, wamp.JSON)
		c.SendAndSettle(b, `[32,1,{},"a.b"]`)
		n := c.Nodes[far]
		const pause = int64(worker.MaxDefaultPause)
		tick := func(by int64) {
			c.Now += by
			for _, n := range c.Nodes {
				n.Feed(0, worker.Input{Kind: worker.InTick})
			}
			c.Settle()
		}
		n.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: b.ID, Level: 1})
		c.SendAndSettle(a, `[16,1,{},"a.b"]`)
		n.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: b.ID, Level: 3})
		c.Settle()
		for range 20 {
			tick(3 * pause)
			if !a.Paused {
				t.Fatalf("node %d: the publisher was resumed while its receiver still reads", far)
			}
			n.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: b.ID, Level: 3})
			c.Settle()
		}
		for range 2 * 10 {
			tick(pause)
		}
		if a.Paused {
			t.Fatalf("node %d: the publisher waits for a receiver that is stuck", far)
		}
		c.SendAndSettle(a, `[16,2,{},"a.b"]`)
		if a.Paused {
			t.Fatalf("node %d: the publisher was paused again for the same receiver", far)
		}
	}
}

// A publisher stays paused while the node is writing to the receiver. If the receiver then does not
// read, the publisher waits for one more pause.
func TestSendersStayPausedWhileNodeWritesP13(t *testing.T) {
	for _, far := range []int{0, 1} {
		c := routertest.New(t, 2, 1, 0, session.Limits{})
		a := c.Join("a", 0, 0, wamp.JSON)
		b := c.Join("b", far, 0, wamp.JSON)
		c.SendAndSettle(b, `[32,1,{},"a.b"]`)
		n := c.Nodes[far]
		const pause = int64(worker.MaxDefaultPause)
		tick := func(by int64) {
			c.Now += by
			for _, n := range c.Nodes {
				n.Feed(0, worker.Input{Kind: worker.InTick})
			}
			c.Settle()
		}
		n.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: b.ID, Level: 1})
		c.SendAndSettle(a, `[16,1,{},"a.b"]`)
		for range 20 {
			n.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: b.ID, Level: 6})
			c.Settle()
			tick(pause / 2)
			if !a.Paused {
				t.Fatalf("node %d: the publisher was resumed while the node still writes", far)
			}
		}
		tick(pause / 2)
		tick(pause / 2)
		if a.Paused {
			t.Fatalf("node %d: the publisher waits for a receiver that is stuck", far)
		}
	}
}

// P34: an event that a receiver's serializer cannot represent is skipped for that receiver and
// counted. All other receivers get it, and the publisher is unaffected.
func TestUnrepresentableEventSkipsOnlyItsReceiverP34(t *testing.T) {
	c := routertest.New(t, 2, 2, 0, session.Limits{})
	a := c.Join("a", 0, 0, wamp.MsgPack)
	others := map[string]*routertest.Client{}
	for node := range 2 {
		for worker := range 2 {
			for _, s := range routertest.AllSerializers {
				name := fmt.Sprint(s, " at ", node, ".", worker)
				others[name] = c.Join(name, node, worker, s)
				c.SendAndSettle(others[name], `[32,1,{},"a.b"]`)
				others[name].Received = nil
			}
		}
	}
	for i, options := range []string{"\x80", "\x81\xabacknowledge\xc3"} {
		a.SendRaw([]byte("\x95\x10\x01" + options + "\xa3a.b\x91\x82\x01\xa1a\xa11\xa1b")) // {1: "a", "1": "b"}
		c.Settle()
		if len(a.Received) != i || (i == 1 && !strings.HasPrefix(a.Received[0], "[17,")) {
			t.Errorf("options %q: the publisher got %q", options, a.Received)
		}
		for name, o := range others {
			if got := len(o.Received); got != (i+1)*count(o.Serializer != wamp.JSON) {
				t.Errorf("options %q: %s got %q", options, name, o.Received)
			}
		}
		for _, n := range c.Nodes {
			for _, w := range n.Workers {
				if got := w.Stats().EventsUncarriable; got != uint64(i+1) {
					t.Errorf("options %q: %d are counted", options, got)
				}
			}
		}
	}
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
