package worker_test

import (
	"fmt"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// TestAllFeaturesAllocs checks that publications and calls do not allocate with rules, cached
// authorizer decisions, disclosure, trust levels, limits and a rate limit.
func TestAllFeaturesAllocs(t *testing.T) {
	for _, s := range routertest.AllSerializers {
		b := routertest.NewBench(t, 1)
		a, _ := b.JoinRealm("everything", s)
		c, _ := b.JoinRealm("everything", s, `[32,1,{},"com.open.a"]`, `[64,2,{},"com.open.a"]`)
		b.Worker.Allow(a, auth.Publish, "com.asked")
		b.Worker.Allow(a, auth.Call, "com.asked")
		b.Worker.Allow(c, auth.Subscribe, "com.asked")
		b.Worker.Allow(c, auth.Register, "com.asked")
		b.ApplyProposals(b.FeedMessage(c, routertest.EncodeFromJSON(t, s, `[32,3,{},"com.asked"]`)))
		b.ApplyProposals(b.FeedMessage(c, routertest.EncodeFromJSON(t, s, `[64,4,{},"com.asked"]`)))
		n := uint64(0)
		for _, uri := range []string{"com.open.a", "com.asked"} { // by a rule, and by the authorizer
			publish := routertest.EncodeFromJSON(t, s,
				fmt.Sprintf(`[16,1,{"acknowledge":true},%q,%s]`, uri, routertest.SamplePayloadJSON))
			b.ExpectEffectKinds(b.FeedMessage(a, publish), session.FxFanout, session.FxSend)
			b.ExpectNoAllocs(s.String()+": publish "+uri, func() { b.FeedMessage(a, publish) })

			call := routertest.EncodeFromJSON(t, s, fmt.Sprintf(`[48,9,{},%q,%s]`, uri, routertest.SamplePayloadJSON))
			var yields [512][]byte
			for i := range yields {
				yields[i] = routertest.EncodeFromJSON(t, s,
					fmt.Sprintf(`[70,%d,{},%s]`, n+uint64(i)+1, routertest.SamplePayloadJSON))
			}
			i := 0
			b.ExpectNoAllocs(s.String()+": call "+uri, func() {
				b.ExpectEffectKinds(b.FeedMessage(a, call), session.FxSend)
				b.ExpectEffectKinds(b.FeedMessage(c, yields[i]), session.FxSend)
				i++
				n++
			})
		}
		if b.Worker.Stats().Callouts != 0 {
			t.Error("the authorizer was called")
		}
	}
}

// TestAllFeaturesForwardAllocs checks the same for publications from another node.
func TestAllFeaturesForwardAllocs(t *testing.T) {
	b := routertest.NewBench(t, 1)
	for range 10 {
		b.JoinRealm("everything", wamp.MsgPack, `[32,1,{},"com.open.a"]`)
	}
	f := wire.Frame{
		Kind:       wire.Publish,
		Flags:      wire.FlagExcludeMe | wire.FlagDisclose,
		Realm:      []byte("everything"),
		URI:        []byte("com.open.a"),
		ID:         7,
		Serializer: wamp.MsgPack,
	}
	f.From = wire.Identity{Session: 99, AuthID: []byte("joe"), AuthRole: []byte("user"), Trust: 8}
	f.Payload = codec.Payload{N: 1, Raw: []byte{0x91, 0x01}}
	bytes := wire.AppendFrame(nil, &f)
	b.ExpectEffectKinds(b.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: bytes}), session.FxFanout)
	b.ExpectNoAllocs("forward in", func() { b.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: bytes}) })
}
