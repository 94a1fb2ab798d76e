package worker_test

import (
	"fmt"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// These benchmarks cover the paths next to the hottest one, so that a tenfold slowdown in any of
// them is noticed. An op is one publication unless stated otherwise.

// BenchmarkPublishFrom measures a publication to ten subscribers that use the publisher's
// serializer, another one, or a mix.
func BenchmarkPublishFrom(b *testing.B) {
	for _, from := range routertest.AllSerializers {
		for _, to := range append([]wamp.Serializer{wamp.SerializerBound}, routertest.AllSerializers...) {
			name := from.String() + "/" + "all"
			if to != wamp.SerializerBound {
				name = from.String() + "/" + to.String()
			}
			b.Run(name, func(b *testing.B) {
				x := routertest.NewBench(b, 1)
				for i := range 10 {
					s := to
					if to == wamp.SerializerBound {
						s = routertest.AllSerializers[i%len(routertest.AllSerializers)]
					}
					x.Join(s, `[32,1,{},"a.b"]`)
				}
				pub, _ := x.Join(from)
				publishes(b, x, pub,
					routertest.EncodeFromJSON(b, from, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`))
			})
		}
	}
}

// publishes is the loop of most benchmarks.
func publishes(b *testing.B, x *routertest.Bench, pub session.Conn, m []byte) {
	if len(x.FeedMessage(pub, m)) == 0 {
		b.Fatal("the publication has no receiver")
	}
	b.ReportAllocs()
	for b.Loop() {
		x.FeedMessage(pub, m)
	}
}

// BenchmarkPublishPatterns measures a publication that matches ten wildcard and ten prefix
// subscriptions, each with one session, among a thousand others of each kind.
func BenchmarkPublishPatterns(b *testing.B) {
	x := routertest.NewBench(b, 1)
	for i := range 1000 {
		x.Join(wamp.MsgPack, fmt.Sprintf(`[32,1,{"match":"wildcard"},"com..s%d.v"]`, i),
			fmt.Sprintf(`[32,2,{"match":"prefix"},"com.p%d"]`, i))
	}
	const topic = "com.example.sensor.7.kitchen.temperature"
	for i, pattern := range []string{
		"com..sensor.7.kitchen.temperature", "com.example..7.kitchen.temperature",
		"com.example.sensor..kitchen.temperature", "com.example.sensor.7..temperature",
		"com.example.sensor.7.kitchen.", "com...7.kitchen.temperature", "com..sensor..kitchen.temperature",
		"com..sensor.7..temperature", "com.....temperature", ".....",
	} {
		x.Join(wamp.MsgPack, fmt.Sprintf(`[32,1,{"match":"wildcard"},%q]`, pattern),
			fmt.Sprintf(`[32,2,{"match":"prefix"},%q]`, topic[:4*i+3]))
	}
	pub, _ := x.Join(wamp.MsgPack)
	publishes(b, x, pub,
		routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"`+topic+`",`+routertest.SamplePayloadJSON+`]`))
}

// BenchmarkPublishMillionTopics cycles through a million topics, which defeats caching. All match a
// prefix subscription, and some also have an exact one.
func BenchmarkPublishMillionTopics(b *testing.B) {
	const topics = 1_000_000
	for _, own := range []int{0, 60_000} { // as many as a session may have
		b.Run(fmt.Sprintf("%d subscriptions", own), func(b *testing.B) {
			x := routertest.NewBench(b, 1)
			sub, _ := x.Join(wamp.MsgPack, `[32,1,{"match":"prefix"},"com.t"]`)
			for i := range own {
				x.ApplyProposals(x.FeedMessage(sub,
					codec.AppendSubscribe(nil, wamp.MsgPack, uint64(i+2), fmt.Sprintf("com.t%06d", i), wamp.Exact)))
			}
			pub, _ := x.Join(wamp.MsgPack)
			m := routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"com.t000000",`+routertest.SamplePayloadJSON+`]`)
			// after the array and string headers, the type, the request id and the options
			digits := m[5+len("com.t"):][:6]
			i := 0
			b.ReportAllocs()
			for b.Loop() {
				for k, v := 5, i; k >= 0; k, v = k-1, v/10 {
					digits[k] = byte('0' + v%10)
				}
				if len(x.FeedMessage(pub, m)) == 0 {
					b.Fatal("the publication has no receiver")
				}
				i += 7919
				if i >= topics {
					i -= topics
				}
			}
		})
	}
}

// BenchmarkChurn measures an unsubscribe, a subscribe and ten publications to another topic as one
// op.
func BenchmarkChurn(b *testing.B) {
	for _, others := range []int{0, 60_000} {
		b.Run(fmt.Sprintf("%d subscriptions", others), func(b *testing.B) {
			x := routertest.NewBench(b, 1)
			sub, _ := x.Join(wamp.MsgPack, `[32,1,{},"a.b"]`)
			for i := range others {
				x.ApplyProposals(x.FeedMessage(sub,
					codec.AppendSubscribe(nil, wamp.MsgPack, uint64(i+2), fmt.Sprintf("com.t%06d", i), wamp.Exact)))
			}
			other, _ := x.Join(wamp.MsgPack)
			pub, _ := x.Join(wamp.MsgPack)
			m := routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`)
			id := subscriptionID(x, other, "c.d")
			n := uint64(2)
			b.ReportAllocs()
			for b.Loop() {
				x.ApplyProposals(x.FeedMessage(other, codec.AppendUnsubscribe(nil, wamp.MsgPack, n, id)))
				for range 10 {
					x.FeedMessage(pub, m)
				}
				x.ApplyProposals(x.FeedMessage(other, codec.AppendSubscribe(nil, wamp.MsgPack, n+1, "c.d", wamp.Exact)))
				n += 2
			}
			if len(x.FeedMessage(pub, routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"c.d"]`))) != 1 {
				b.Fatal("the subscription is lost")
			}
		})
	}
}

// subscriptionID subscribes and returns the id, which is stable for the topic.
func subscriptionID(x *routertest.Bench, c session.Conn, topic string) uint64 {
	x.ApplyProposals(x.FeedMessage(c, codec.AppendSubscribe(nil, wamp.MsgPack, 1, topic, wamp.Exact)))
	var parser codec.Parser
	var m codec.Message
	for i := range x.Effects {
		if x.Effects[i].Kind == session.FxSend && parser.Parse(wamp.MsgPack, x.Effects[i].Bytes, &m) == nil &&
			m.Type == wamp.Subscribed {
			return m.ID
		}
	}
	panic("not subscribed")
}

// BenchmarkForward measures a publication forwarded to three nodes, and one received from a node
// for ten sessions.
func BenchmarkForward(b *testing.B) {
	b.Run("out", func(b *testing.B) {
		x := routertest.NewBench(b, 1)
		for _, n := range []route.NodeSlot{1, 2, 90} {
			if _, err := x.Tables.RemoteAdd(n, "n", string(wire.AppendInterest(nil, "r", wamp.Exact, "a.b")),
				nil); err != nil {
				b.Fatal(err)
			}
		}
		x.Tables.Commit()
		pub, _ := x.Join(wamp.MsgPack)
		publishes(b, x, pub,
			routertest.EncodeFromJSON(b, wamp.MsgPack, `[16,1,{},"a.b",`+routertest.SamplePayloadJSON+`]`))
	})
	b.Run("in", func(b *testing.B) {
		x := routertest.NewBench(b, 1)
		for range 10 {
			x.Join(wamp.MsgPack, `[32,1,{},"a.b"]`)
		}
		f := wire.Frame{
			Kind:       wire.Publish,
			Flags:      wire.FlagExcludeMe,
			Realm:      []byte("r"),
			URI:        []byte("a.b"),
			ID:         7,
			Serializer: wamp.MsgPack,
		}
		f.From = wire.Identity{Session: 99, AuthID: []byte("joe"), AuthRole: []byte("anonymous")}
		f.Payload = codec.Payload{N: 1, Raw: []byte{0x91, 0x01}}
		bytes := wire.AppendFrame(nil, &f)
		x.ExpectEffectKinds(x.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: bytes}), session.FxFanout)
		b.ReportAllocs()
		for b.Loop() {
			x.Step(worker.Input{Kind: worker.InFrame, Node: 3, Bytes: bytes})
		}
	})
}

// BenchmarkFrame measures encoding and parsing the header of each frame kind that a remote call or
// event needs.
func BenchmarkFrame(b *testing.B) {
	caller := wire.Identity{Session: 1 << 51, AuthID: []byte("anonymous-1234"), AuthRole: []byte("anonymous")}
	payload := codec.Payload{N: 1, Raw: make([]byte, 128)}
	for _, f := range []*wire.Frame{
		{
			Kind:  wire.Publish,
			Flags: wire.FlagExcludeMe,
			Realm: []byte("realm1"),
			URI:   []byte("com.load.fan"),
			ID:    1 << 52,
			From:  caller,
		},
		{
			Kind:    wire.Invoke,
			Session: 1 << 50,
			Call:    77777,
			ID:      1 << 49,
			Realm:   []byte("realm1"),
			URI:     []byte("com.load.rpc"),
			From:    caller,
		},
		{Kind: wire.Reply, Session: 1 << 51, Call: 77777},
	} {
		b.Run(map[wire.Kind]string{wire.Publish: "publish", wire.Invoke: "invoke", wire.Reply: "reply"}[f.Kind],
			func(b *testing.B) {
				f.Serializer = wamp.MsgPack
				f.Payload = payload
				var got wire.Frame
				var bytes []byte
				b.ReportAllocs()
				for b.Loop() {
					bytes = wire.AppendFrame(bytes[:0], f)
					if err := got.Parse(bytes); err != nil {
						b.Fatal(err)
					}
				}
			})
	}
}
