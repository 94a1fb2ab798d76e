package worker_test

import (
	"encoding/binary"
	"fmt"
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

const options = `"disclose_me":true,"receive_progress":true,"timeout":70000,"ppt_scheme":"wamp","ppt_serializer":"cbor","ppt_keyid":"0x17","x_any":[1,null]`

// numbered is a message whose request id can be overwritten in place.
type numbered struct {
	bytes []byte
	id    []byte
}

func newNumbered(t testing.TB, json string) numbered {
	m := routertest.EncodeFromJSON(t, wamp.MsgPack, json)
	return numbered{m, m[3:11]} // after the array header, the type and the uint64 marker
}

func (n numbered) at(id uint64) []byte {
	binary.BigEndian.PutUint64(n.id, id)
	return n.bytes
}

const anyNumber = "4294967296"

// A progressive call does not allocate, even for its first part, with every option, or when it is
// transcoded.
func TestProgressiveCallAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		b.HelloDetails = routertest.EveryFeature
		callee, _ := b.Join(s, `[64,1,{"forward_timeout":true},"p.q"]`)
		caller, _ := b.Join(wamp.MsgPack)
		first := newNumbered(t,
			`[48,`+anyNumber+`,{"progress":true,`+options+`},"p.q",`+routertest.SamplePayloadJSON+`]`)
		part := newNumbered(t, `[48,`+anyNumber+`,{"progress":true},"p.q",`+routertest.SamplePayloadJSON+`]`)
		last := newNumbered(t, `[48,`+anyNumber+`,{},"p.q",`+routertest.SamplePayloadJSON+`]`)
		var yields [512][]byte
		for i := range yields {
			yields[i] = routertest.EncodeFromJSON(t, s,
				fmt.Sprintf(`[70,%d,{"ppt_scheme":"wamp"},%s]`, i+1, routertest.SamplePayloadJSON))
		}
		i := uint64(0)
		b.ExpectNoAllocs("progressive call", func() {
			i++
			b.ExpectEffectKinds(b.FeedMessage(caller, first.at(i)), session.FxSend)
			b.ExpectEffectKinds(b.FeedMessage(caller, part.at(i)), session.FxSend)
			b.ExpectEffectKinds(b.FeedMessage(caller, part.at(i)), session.FxSend)
			b.ExpectEffectKinds(b.FeedMessage(caller, last.at(i)), session.FxSend)
			b.ExpectEffectKinds(b.FeedMessage(callee, yields[i-1]), session.FxSend)
		})
		if b.Worker.Pending() != 0 {
			t.Error("a call did not end")
		}
	}
}

// Parts that wait for a callee on another node are kept without allocating.
func TestProgressiveCallOutAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.HelloDetails = routertest.EveryFeature
	e := wire.Element{Realm: "r", URI: "p.q", Session: 77, HybridClock: 1}
	if _, err := b.Tables.RemoteAdd(1, "n", string(wire.AppendRegistration(nil, &e)), nil); err != nil {
		t.Fatal(err)
	}
	b.Tables.Commit()
	caller, id := b.Join(wamp.MsgPack)
	first := newNumbered(t, `[48,`+anyNumber+`,{"progress":true,`+options+`},"p.q",`+routertest.SamplePayloadJSON+`]`)
	last := newNumbered(t, `[48,`+anyNumber+`,{},"p.q",`+routertest.SamplePayloadJSON+`]`)
	accept := wire.Frame{Kind: wire.AcceptProgressiveCall, Session: id}
	reply := wire.Frame{
		Kind:       wire.Reply,
		Session:    id,
		Serializer: wamp.CBOR,
		Payload:    codec.Payload{N: 1, Raw: []byte{0x81, 0x01}},
	}
	var sent wire.Frame
	var bytes []byte
	i := uint64(0)
	b.ExpectNoAllocs("progressive call out", func() {
		i++
		fx := b.FeedMessage(caller, first.at(i))
		if sent.Parse(fx[0].Bytes) != nil {
			t.Fatal("a frame that cannot be read")
		}
		fx = b.FeedMessage(caller, last.at(i))
		if i == 1 { // the first pause sets the timer for signs of life
			b.ExpectEffectKinds(fx, session.FxPause, session.FxWakeAt)
		} else {
			b.ExpectEffectKinds(fx, session.FxPause)
		}
		accept.Call, reply.Call = sent.Call, sent.Call
		bytes = wire.AppendFrame(bytes[:0], &accept)
		b.ExpectEffectKinds(b.Step(worker.Input{Kind: worker.InFrame, Node: 1, Bytes: bytes}), session.FxResume,
			session.FxForward)
		bytes = wire.AppendFrame(bytes[:0], &reply)
		b.ExpectEffectKinds(b.Step(worker.Input{Kind: worker.InFrame, Node: 1, Bytes: bytes}), session.FxSend)
	})
	if b.Worker.Pending() != 0 {
		t.Error("a call did not end")
	}
}

func TestReroutedCallAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.HelloDetails = routertest.EveryFeature
	away, _ := b.Join(wamp.MsgPack, `[64,1,{"invoke":"first"},"p.q"]`)
	there, _ := b.Join(wamp.MsgPack, `[64,1,{"invoke":"first"},"p.q"]`)
	caller, _ := b.Join(wamp.MsgPack)
	call := newNumbered(t, `[48,`+anyNumber+`,{`+options+`},"p.q",`+routertest.SamplePayloadJSON+`]`)
	yield := newNumbered(t, `[70,`+anyNumber+`,{},`+routertest.SamplePayloadJSON+`]`)
	refuse := routertest.EncodeFromJSON(t, wamp.MsgPack, `[8,68,`+anyNumber+`,{},"wamp.error.unavailable"]`)
	i := uint64(0)
	b.ExpectNoAllocs("rerouted call", func() {
		i++
		b.ExpectEffectKinds(b.FeedMessage(caller, call.at(i)), session.FxSend)
		binary.BigEndian.PutUint64(refuse[4:], i)
		b.ExpectEffectKinds(b.FeedMessage(away, refuse), session.FxSend)
		b.ExpectEffectKinds(b.FeedMessage(there, yield.at(i)), session.FxSend)
	})
	if b.Worker.Pending() != 0 {
		t.Error("a call did not end")
	}
}

func TestPublishPassthruAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.HelloDetails = routertest.EveryFeature
	for _, s := range routertest.AllSerializers {
		b.Join(s, `[32,1,{},"a.b"]`)
	}
	for _, s := range routertest.AllSerializers {
		pub, _ := b.Join(s)
		m := routertest.EncodeFromJSON(t, s,
			`[16,1,{"ppt_scheme":"wamp","ppt_cipher":"aes256gcm","x_any":{"a":[1.5]}},"a.b",["\u0000wcHBwcHBwcE="]]`)
		b.ExpectEffectKinds(b.FeedMessage(pub, m), session.FxFanout, session.FxFanout, session.FxFanout)
		b.ExpectNoAllocs("publish", func() { b.FeedMessage(pub, m) })
	}
}

// Errors with a text do not allocate either, whether no callee exists or the callee's worker ends
// the call.
func TestRefusedCallAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		b.HelloDetails = `{"roles":{"callee":{}}}` // it cannot be interrupted, so its worker responds
		callee, _ := b.Join(wamp.MsgPack, `[64,1,{},"p.q"]`)
		b.HelloDetails = routertest.EveryFeature
		caller, _ := b.Join(s)
		unroutableCall := routertest.EncodeFromJSON(t, s, `[48,7,{},"p.nobody"]`)
		b.ExpectNoAllocs("call without a callee", func() {
			b.ExpectEffectKinds(b.FeedMessage(caller, unroutableCall), session.FxSend)
		})
		call := routertest.EncodeFromJSON(t, s, `[48,8,{},"p.q"]`)
		cancel := routertest.EncodeFromJSON(t, s, `[49,8,{"mode":"kill"}]`)
		i := uint64(0)
		yield := newNumbered(t, `[70,`+anyNumber+`,{},[1]]`)
		b.ExpectNoAllocs("call that is canceled", func() {
			i++
			b.ExpectEffectKinds(b.FeedMessage(caller, call), session.FxSend)
			b.ExpectEffectKinds(b.FeedMessage(caller, cancel), session.FxSend)
			b.FeedMessage(callee, yield.at(i))
		})
	}
}
