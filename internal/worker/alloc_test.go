package worker_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

func TestPublishLocalAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		for i := range 100 {
			b.Join([]wamp.Serializer{s, s, s, wamp.JSON, wamp.CBOR}[i%5], `[32,1,{},"a.b"]`)
		}
		b.Join(s, `[32,1,{"match":"prefix"},"a"]`)
		pub, _ := b.Join(s)
		plain := routertest.EncodeFromJSON(t, s, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`)
		acked := routertest.EncodeFromJSON(t, s,
			`[16,1,{"acknowledge":true,"disclose_me":true,"exclude":[1,2,3],"eligible_authrole":["anonymous"]},"a.b",`+
				routertest.SamplePayloadJSON+`]`)
		b.ExpectNoAllocs("publish", func() { b.FeedMessage(pub, plain) })
		b.ExpectNoAllocs("filtered publish", func() { b.FeedMessage(pub, acked) })
		cold := make([][]byte, 300)
		for i := range cold {
			cold[i] = routertest.EncodeFromJSON(t, s, fmt.Sprintf(`[16,1,{},"a.c%d",[1]]`, i))
		}
		i := 0
		b.ExpectNoAllocs("publish to topics that are used once", func() {
			b.FeedMessage(pub, cold[i])
			i++
		})
	}
}

func TestForwardOutAllocs(t *testing.T) {
	b := routertest.NewBench(t, 2)
	pub, _ := b.Join(wamp.MsgPack)
	b.Tables.Propose(route.Op{Kind: route.OpSubscribe, Worker: 1, Realm: "r", URI: "a.b"}, 1, 1, nil)
	b.Tables.Applied(1, nil)
	for _, n := range []route.NodeSlot{1, 2, 90} {
		if _, err := b.Tables.RemoteAdd(n, "n", string(wire.AppendInterest(nil, "r", wamp.Exact, "a.b")), nil); err !=
			nil {
			t.Fatal(err)
		}
	}
	b.Tables.Commit()
	m := routertest.EncodeFromJSON(t, wamp.MsgPack,
		`[16,1,{"exclude_authid":["x"],"eligible":[5]},"a.b",`+routertest.SamplePayloadJSON+`]`)
	fx := b.FeedMessage(pub, m)
	b.ExpectEffectKinds(fx, session.FxPostToWorker, session.FxForward)
	var to []uint8
	for n := range fx[1].Nodes.Each {
		to = append(to, n)
	}
	if !slices.Equal(to, []uint8{1, 2, 90}) {
		t.Errorf("forwarded to the nodes %v", to)
	}
	b.ExpectNoAllocs("forward out", func() { b.FeedMessage(pub, m) })
}

func TestForwardInAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	for range 10 {
		b.Join(wamp.MsgPack, `[32,1,{},"a.b"]`)
	}
	f := wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagExcludeMe | wire.FlagDisclose,
		Realm:      []byte("r"),
		URI:        []byte("a.b"),
		ID:         7,
		Serializer: wamp.MsgPack,
	}
	f.From = wire.Identity{Session: 99, AuthID: []byte("joe"), AuthRole: []byte("user")}
	f.Filter.Has = 1
	f.Filter.Exclude = []uint64{4, 5}
	f.Payload = codec.Payload{N: 1, Raw: []byte{0x91, 0x01}}
	bytes := wire.AppendFrame(nil, &f)
	b.ExpectEffectKinds(b.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: bytes}), session.FxFanout)
	b.ExpectNoAllocs("forward in", func() { b.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: bytes}) })
}

func TestCallAndYieldAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		callee, _ := b.Join(s, `[64,1,{"invoke":"roundrobin"},"p.q"]`)
		caller, _ := b.Join(wamp.MsgPack)
		call := routertest.EncodeFromJSON(t, wamp.MsgPack,
			`[48,1,{"receive_progress":true,"disclose_me":true,"timeout":1000},"p.q",`+routertest.SamplePayloadJSON+`]`)
		var yields, progress [512][]byte
		for i := range yields {
			yields[i] = routertest.EncodeFromJSON(t, s, fmt.Sprintf(`[70,%d,{},%s]`, i+1, routertest.SamplePayloadJSON))
			progress[i] = routertest.EncodeFromJSON(t, s,
				fmt.Sprintf(`[70,%d,{"progress":true},%s]`, i+1, routertest.SamplePayloadJSON))
		}
		i := 0
		b.ExpectNoAllocs("call, progress and yield", func() {
			b.FeedMessage(caller, call)
			b.FeedMessage(callee, progress[i])
			b.FeedMessage(callee, yields[i])
			i++
		})
		if b.Worker.Pending() != 0 {
			t.Error("a call did not end")
		}
	}
}

func TestCallOutAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	e := wire.Element{Realm: "r", URI: "p.q", Session: 77, HybridClock: 1}
	if _, err := b.Tables.RemoteAdd(1, "n", string(wire.AppendRegistration(nil, &e)), nil); err != nil {
		t.Fatal(err)
	}
	b.Tables.Commit()
	caller, id := b.Join(wamp.MsgPack)
	call := routertest.EncodeFromJSON(t, wamp.MsgPack, `[48,1,{},"p.q",`+routertest.SamplePayloadJSON+`]`)
	reply := wire.Frame{
		Kind:       wire.Reply,
		Session:    id,
		Serializer: wamp.CBOR,
		Payload:    codec.Payload{N: 1, Raw: []byte{0x81, 0x01}},
	}
	var sent wire.Frame
	var bytes []byte
	b.ExpectNoAllocs("call out, reply in", func() {
		fx := b.FeedMessage(caller, call)
		if sent.Parse(fx[len(fx)-1].Bytes) != nil {
			t.Fatal("a frame that cannot be read")
		}
		reply.Call = sent.Call
		bytes = wire.AppendFrame(bytes[:0], &reply)
		b.Step(worker.Input{Kind: worker.InFrame, Node: 1, Bytes: bytes})
	})
	if b.Worker.Pending() != 0 {
		t.Error("a call did not end")
	}
}

func TestInvokeInAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	callee, id := b.Join(wamp.MsgPack, `[64,1,{},"p.q"]`)
	invoke := wire.Frame{Kind: wire.Invoke, Session: id, Realm: []byte("r"), URI: []byte("p.q"), Serializer: wamp.CBOR}
	invoke.ID = b.RegistrationID("r", "p.q")
	invoke.From = wire.Identity{Session: 99, AuthID: []byte("joe"), AuthRole: []byte("user")}
	invoke.Payload = codec.Payload{N: 1, Raw: []byte{0x81, 0x01}}
	var yields [512][]byte
	for i := range yields {
		yields[i] = routertest.EncodeFromJSON(t, wamp.MsgPack,
			fmt.Sprintf(`[70,%d,{},%s]`, i+1, routertest.SamplePayloadJSON))
	}
	var bytes []byte
	i := 0
	b.ExpectNoAllocs("invoke in, yield out", func() {
		invoke.Call++
		bytes = wire.AppendFrame(bytes[:0], &invoke)
		b.ExpectEffectKinds(b.Step(worker.Input{Kind: worker.InFrame, Node: 1, Bytes: bytes}), session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(callee, yields[i]), session.FxForward)
		i++
	})
}

func BenchmarkPublishTo100(b *testing.B) {
	x := routertest.NewBench(b, 1)
	for range 100 {
		x.Join(wamp.MsgPack, `[32,1,{},"a.b"]`)
	}
	pub, _ := x.Join(wamp.MsgPack)
	m := routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`)
	b.ReportAllocs()
	for b.Loop() {
		x.FeedMessage(pub, m)
	}
}

func BenchmarkPublishTo1(b *testing.B) {
	x := routertest.NewBench(b, 1)
	x.Join(wamp.MsgPack, `[32,1,{},"a.b"]`)
	pub, _ := x.Join(wamp.MsgPack)
	m := routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`)
	b.ReportAllocs()
	for b.Loop() {
		x.FeedMessage(pub, m)
	}
}

func BenchmarkCall(b *testing.B) {
	x := routertest.NewBench(b, 1)
	callee, _ := x.Join(wamp.MsgPack, `[64,1,{},"p.q"]`)
	caller, _ := x.Join(wamp.MsgPack)
	call := routertest.EncodeFromJSON(b, wamp.MsgPack, `[48,1,{},"p.q",`+routertest.SamplePayloadJSON+`]`)
	yield := routertest.EncodeFromJSON(b, wamp.MsgPack, `[70,4294967296,{},`+routertest.SamplePayloadJSON+`]`)
	id := yield[3:11] // after the array header, the type and the uint64 marker
	b.ReportAllocs()
	for i := uint64(1); b.Loop(); i++ {
		x.FeedMessage(caller, call)
		binary.BigEndian.PutUint64(id, i)
		x.FeedMessage(callee, yield)
	}
	if x.Worker.Pending() != 0 {
		b.Fatal("calls are still pending")
	}
}
