package worker_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// chaosMessages are valid and invalid messages of every type. %d is replaced by a small number.
var chaosMessages = []string{
	`[1,"r",{"roles":{"caller":{},"callee":{"features":{"call_canceling":true}}}}]`,
	`[1,"strict",{"roles":{"publisher":{}}}]`,
	`[1,"r",{}]`,
	`[2,%d,{}]`,
	`[3,{},"x.y"]`,
	`[4,"x",{}]`,
	`[5,"x",{}]`,
	`[6,{},"wamp.close.normal"]`,
	`[8,68,%d,{},"e.r",[%d]]`,
	`[8,48,%d,{},"e.r"]`,
	`[16,%d,{},"a.b",[%d]]`,
	`[16,%d,{"acknowledge":true,"exclude":[%d],"eligible_authrole":["anonymous"],"disclose_me":true},"a.b",[],{"k":%d}]`,
	`[17,%d,%d]`,
	`[32,%d,{},"a.b"]`,
	`[32,%d,{"match":"prefix"},"a"]`,
	`[32,%d,{"match":"wildcard"},".b"]`,
	`[33,%d,%d]`,
	`[34,%d,%d]`,
	`[35,%d]`,
	`[36,%d,%d,{}]`,
	`[48,%d,{"receive_progress":true,"timeout":%d},"p.q",[1]]`,
	`[48,%d,{},"p.r"]`,
	`[49,%d,{}]`,
	`[49,%d,{"mode":"kill"}]`,
	`[49,%d,{"mode":"skip"}]`,
	`[50,%d,{}]`,
	`[64,%d,{},"p.q"]`,
	`[64,%d,{"invoke":"roundrobin","concurrency":%d},"p.r"]`,
	`[64,%d,{"match":"prefix","disclose_caller":true},"p"]`,
	`[65,%d,%d]`,
	`[66,%d,%d]`,
	`[67,%d]`,
	`[68,%d,%d,{}]`,
	`[69,%d,{}]`,
	`[70,%d,{},[%d]]`,
	`[48,%d,{},"wamp.session.get",[%d]]`,
	`[48,%d,{"timeout":%d},"wamp.session.list"]`,
	`[48,%d,{},"kleeblatt.cluster.explain",["a.b"]]`,
	`[48,%d,{},"kleeblatt.session.unconfirmed",["stream",%d]]`,
	`[32,%d,{"match":"prefix"},"wamp."]`,
	`[1,"r",` + routertest.EveryFeature + `]`,
	`[1,"r",` + routertest.EveryFeature + `]`,
	`[1,"strict",` + routertest.EveryFeature + `]`,
	`[48,%d,{"progress":true,"timeout":%d,"ppt_scheme":"s"},"p.q",[1]]`,
	`[48,%d,{"progress":true,"x_a":%d},"p.q"]`,
	`[48,%d,{"progress":true},"p.r",[%d]]`,
	`[48,%d,{},"p.q",[%d]]`,
	`[8,68,%d,{},"wamp.error.unavailable"]`,
	`[70,%d,{"ppt_scheme":"s","progress":true},[%d]]`,
	`[70,%d,{"ppt_scheme":"s"}]`,
	`[64,%d,{"forward_timeout":true,"invoke":"roundrobin"},"p.r"]`,
	`[70,%d,{"progress":true}]`,
	`[337,%d]`,
	`[]`,
	`{}`,
	`7`,
	`[32,%d,{"x_newest":%d},"a.b"]`,
	`[32,%d,{"match":"prefix","x_newest":%d,"get_retained":true},"a"]`,
	`[16,%d,{"retain":true},"a.b",[%d]]`,
	`[48,%d,{},"wamp.session.add_testament",["a.b",[%d]]]`,
}

// randomHook returns a hook that cycles through verdicts, including invalid ones.
func randomHook() hookFunc {
	verdicts := []hook.Verdict{
		{}, {Action: hook.Replace, Payload: []byte("\x91\xa3new\x81\xa1k\x01")}, {},
		{Action: hook.Refuse, Error: "a.no", Text: "no"}, {Action: hook.Replace, Payload: []byte("\x91")},
		{Action: hook.Drop}, {Action: hook.Refuse, Failed: true}, {Failed: true}, {Action: 200, Error: "\xff"},
		{Action: hook.Replace},
	}
	n := 0
	return func(*hook.Message) hook.Verdict {
		n++
		return verdicts[n%len(verdicts)]
	}
}

// playChaos interprets script as arbitrary inputs in any session state. The worker must not panic,
// and the harness checks that each connection closes once and gets nothing after its last message.
func playChaos(t testing.TB, script []byte) {
	c := routertest.New(t, 2, 2, 1,
		session.Limits{Calls: 4, Subscriptions: 4, Registrations: 4, Sessions: 16, Waiting: 3})
	for _, w := range c.Nodes[1].Workers {
		w.SetHooks([]*hook.Installed{
			{Hook: randomHook(), Counts: new(hook.Counts)},
			{Hook: randomHook(), Open: true, Counts: new(hook.Counts)},
		})
	}
	var conns []*routertest.Client
	next := func() int {
		if len(script) == 0 {
			return 0
		}
		b := script[0]
		script = script[1:]
		return int(b)
	}
	anyWorker := func() (*routertest.Node, int) {
		i := next()
		return c.Nodes[i%2], i / 2 % 2
	}
	var frames [][]byte
	for len(script) > 0 {
		c.Now += int64(next()) * 1e6
		var conn *routertest.Client
		if len(conns) > 0 {
			conn = conns[next()%len(conns)]
		}
		switch op := next() % 32; {
		case conn == nil || op < 2:
			conn = c.Connect(fmt.Sprint("c", len(conns)), next()%2, next()%2, routertest.AllSerializers[next()%3],
				next()*3)
			conns = append(conns, conn)
		case op < 20:
			text := chaosMessages[next()%len(chaosMessages)]
			conn.Send(fillIn(text, func() uint64 { return someNumber(c, next()) }))
		case op < 21:
			n := next() % 20
			n = min(n, len(script))
			conn.SendRaw(script[:n])
			script = script[n:]
		case op < 23:
			c.Disconnect(conn)
		case op < 25:
			if !conn.Disconnected {
				conn.Node.Feed(conn.WorkerIndex, worker.Input{
					Kind:  worker.InOutboxPressure,
					Conn:  conn.ID,
					Level: uint8(next() % 4),
					On:    next()%2 == 0,
				})
			}
		case op < 26:
			c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
		case op < 27:
			n, w := anyWorker()
			kind := []worker.InputKind{worker.InNodeLost, worker.InNodeUp, worker.InLinkPressure, 0, 99}[next()%5]
			n.Feed(w, worker.Input{Kind: kind, Node: route.NodeSlot(next()), On: next()%2 == 0})
		case op < 28:
			n, w := anyWorker()
			n.Feed(w, worker.Input{
				Kind:  worker.InProposalResult,
				Token: uint64(next()),
				ID:    uint64(next()),
				Err:   []string{"", "x.y"}[next()%2],
			})
			n.Feed(w, worker.Input{
				Kind:     worker.InQueryResponse,
				Token:    someCall(c, next()),
				Response: &route.Response{Err: []string{"", "x.y"}[next()%2]},
			})
		case op < 30: // an unsolicited frame
			n, w := anyWorker()
			f := wire.Frame{
				Kind: wire.Kind(next()%int(wire.AcceptProgressiveCall) + 1), Flags: uint16(next()) | uint16(next())<<8,
				Level: uint8(next()), Worker: uint8(next() % 2), Mode: wamp.CancelMode(next() % 3),
				Session: someNumber(c, next()), Call: someCall(c, next()), ID: someNumber(c, next()),
				Realm: []byte("r"), URI: []byte("a.b"), Serializer: 1,
			}
			f.From.Session = someNumber(c, next())
			if f.Kind == wire.RefuseCall && len(frames) > 0 {
				f.Rest = frames[next()%len(frames)]
			}
			b := wire.AppendFrame(nil, &f)
			frames = append(frames, b)
			n.Feed(w, worker.Input{Kind: worker.InFrame, Node: route.NodeSlot(next() % 3), Bytes: b})
		case op < 31:
			n, w := anyWorker()
			node := route.NodeSlot(next())
			size := next() % 40
			n.Feed(w, worker.Input{Kind: worker.InFrame, Node: node, Bytes: script[:min(len(script), size)]})
		default:
			if next()%8 == 0 {
				c.FeedAllWorkers(worker.Input{Kind: worker.InDrain})
			}
		}
		for range next() % 4 {
			c.Step()
		}
	}
	c.Settle()
	c.DisconnectAll()
}

func fillIn(text string, number func() uint64) string {
	var args []any
	for i := 0; i+1 < len(text); i++ {
		if text[i] == '%' {
			args = append(args, number())
		}
	}
	return fmt.Sprintf(text, args...)
}

// someNumber returns a small number or an id that is in use.
func someNumber(c *routertest.Cluster, pick int) uint64 {
	n := c.Nodes[pick%2]
	w := n.Workers[pick/2%2]
	switch pick / 4 % 8 {
	case 0:
		for _, id := range w.SessionIDs() {
			return id
		}
	case 1:
		for e := range n.Realms.All()[0].Cell.Load().Broker.All {
			return e.ID
		}
	case 2:
		for r := range n.Realms.All()[0].Cell.Load().Dealer.All {
			return r.ID
		}
	}
	return uint64(pick % 9)
}

// someCall returns a call id that may belong to a pending call.
func someCall(c *routertest.Cluster, pick int) (id uint64) {
	id = uint64(pick)
	w := c.Nodes[pick%2].Workers[pick/2%2]
	for _, call := range w.CallIDs() {
		id = call
	}
	return id
}

// FuzzAnythingInAnyStateP19 checks that no sequence of inputs causes a panic.
func FuzzAnythingInAnyStateP19(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(randomScript(seed))
	}
	f.Fuzz(func(t *testing.T, script []byte) { playChaos(t, script) })
}

func randomScript(seed uint64) []byte {
	r := rand.New(rand.NewPCG(seed, 5))
	b := make([]byte, 2000)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func TestAnythingInAnyStateP19(t *testing.T) {
	for seed := range uint64(100) {
		playChaos(t, randomScript(seed))
	}
	playChaos(t, randomScript(11000057)) // an event store's request from a slot that does not exist
}
