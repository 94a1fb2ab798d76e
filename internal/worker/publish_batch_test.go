package worker_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"

	"pgregory.net/rapid"
)

// Two workers get the same inputs, but one has its publish batch reset before each. Their output to
// clients and other nodes must be identical.
func TestPublishBatchesDoNotChangeOutput(t *testing.T) {
	realms := []string{"r", "ruled", "always"}
	uris := []string{"com.open.a", "com.open.b", "com.closed"}
	options := []string{
		`{}`, `{}`, `{}`, `{"acknowledge":true}`, `{"exclude_me":false}`, `{"disclose_me":true}`, `{"eligible":[]}`,
		`{"enc_algo":"x"}`,
	}
	rapid.Check(t, func(r *rapid.T) {
		twins := [2]*routertest.Bench{routertest.NewBench(t, 1), routertest.NewBench(t, 1)}
		var publication worker.Input // the last one
		both := func(in worker.Input) {
			twins[1].Worker.ResetPublishBatch()
			var outputs [2][]string
			for i, b := range twins {
				for _, e := range b.Step(in) {
					outputs[i] = append(outputs[i],
						fmt.Sprintf("%d %v %v %v %q", e.Kind, e.Conn, e.Conns, e.Nodes, e.Bytes))
				}
				b.ApplyProposals(b.Effects)
				b.Tables.Commit()
			}
			if !slices.Equal(outputs[0], outputs[1]) {
				r.Fatalf("with batching %s, without %s", outputs[0], outputs[1])
			}
		}
		roster := eventstore.NewRoster(eventstore.RosterConfig{ID: 1, Workers: 1})
		const clients = 6
		serializer := func(c session.Conn) wamp.Serializer { return routertest.AllSerializers[c%3] }
		sendf := func(c session.Conn, format string, args ...any) {
			both(worker.Input{
				Kind:  worker.InMessage,
				Conn:  c,
				Bytes: routertest.EncodeFromJSON(t, serializer(c), fmt.Sprintf(format, args...)),
			})
		}
		realm := rapid.SampledFrom(realms).Draw(r, "realm")
		for c := session.Conn(1); c <= clients; c++ {
			both(worker.Input{Kind: worker.InOpened, Conn: c, Serializer: serializer(c), MaxMessage: 512 << (c % 2)})
			sendf(c, `[1,%q,%s]`, realm, routertest.CancelAndProgressFeatures)
			sendf(c, `[32,1,{},%q]`, uris[c%2])
		}
		client := session.Conn(1)
		topic := uris[0]
		for range 60 {
			other := session.Conn(rapid.IntRange(1, clients).Draw(r, "other"))
			text := fmt.Sprintf("%*d", rapid.SampledFrom([]int{1, 1, 600}).Draw(r, "size"), other)
			switch rapid.IntRange(0, 17).Draw(r, "what") {
			case 16:
				sendf(other, `[32,5,{"x_newest":100},%q]`, topic)
			case 17:
				roster.KeepForNode(0, (&eventstore.Subscription{Realm: realm, Topic: topic}).Element(), 1, true)
				if v := roster.View(); v != nil {
					both(worker.Input{Kind: worker.InEventStoreView, View: v})
				}
			case 0:
				client = other
			case 1:
				topic = rapid.SampledFrom(uris).Draw(r, "topic")
			case 2:
				sendf(other, `[32,2,{"match":"prefix"},"com.open."]`)
			case 3:
				sendf(other, `[32,3,{},%q]`, topic)
			case 4:
				sendf(other, `[6,{},"wamp.close.close_realm"]`)
			case 5:
				both(worker.Input{
					Kind:  worker.InOutboxPressure,
					Conn:  other,
					Level: uint8(rapid.IntRange(0, 1).Draw(r, "level")),
				})
			case 6: // without notifying the worker
				for _, b := range twins {
					b.Tables.RemoteAdd(route.NodeSlot(other),
						"n", string(wire.AppendInterest(nil, realm, wamp.Exact, topic)), nil)
					b.Tables.Commit()
				}
			case 7, 8, 9, 10:
				f := wire.Frame{
					Kind:       wire.Publish,
					ID:         7,
					URI:        []byte(topic),
					From:       wire.Identity{Session: 9},
					Serializer: wamp.MsgPack,
				}
				f.Realm = []byte(rapid.SampledFrom([]string{realm, realm, realm, "r2"}).Draw(r, "its realm"))
				f.Flags = rapid.SampledFrom([]uint16{0, 0, wire.FlagDisclose, wire.FlagRetain}).Draw(r, "flags")
				if other == 1 {
					f.Filter.Has = topics.HasEligible
				}
				_, f.Payload = codec.AppendPayload(nil, wamp.MsgPack, []any{text}, nil)
				publication = worker.Input{Kind: worker.InFrame, Node: 1, Bytes: wire.AppendFrame(nil, &f)}
			default:
				msg := fmt.Sprintf(`[16,4,%s,%q,[%q]]`, rapid.SampledFrom(options).Draw(r, "options"), topic, text)
				publication = worker.Input{
					Kind:  worker.InMessage,
					Conn:  client,
					Bytes: routertest.EncodeFromJSON(t, serializer(client), msg),
				}
			}
			if publication.Kind != 0 { // so that each step occurs within a batch
				both(publication)
				both(publication)
			}
		}
		if a, b := twins[0].Worker.Stats(), twins[1].Worker.Stats(); a != b {
			r.Fatalf("counted in streaks: %+v, alone: %+v", a, b)
		}
	})
}

// Hooks evaluate each publication of a batch, even if they are installed in the middle of it.
func TestHooksEvaluateEachPublicationOfBatch(t *testing.T) {
	seen := 0
	c := clusterWithHooks(t, 1)
	a := c.Join("a", 0, 0, wamp.MsgPack)
	c.SendAndSettle(a, `[16,1,{},"a.b",[1]]`)
	c.Nodes[0].Workers[0].SetHooks([]*hook.Installed{{Counts: new(hook.Counts),
		Hook: hookFunc(func(*hook.Message) hook.Verdict {
			seen++
			return hook.Verdict{}
		})}})
	c.SendAndSettle(a, `[16,2,{},"a.b",[2]]`, `[16,3,{},"a.b",[3]]`, `[16,4,{},"a.b",[4]]`)
	if seen != 3 {
		t.Errorf("the hook has seen %d of 3", seen)
	}
}

// A cached authorizer decision expires after 10 s, even within an uninterrupted publish batch.
func TestCachedDecisionExpiresWithinPublishBatch(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	authorizer := c.Connect("z", 0, 0, wamp.JSON, 0)
	a := c.Connect("a", 0, 0, wamp.JSON, 0)
	c.SendAndSettle(authorizer, `[1,"ruled",`+routertest.CancelAndProgressFeatures+`]`, `[64,1,{},"com.auth.ask"]`)
	c.SendAndSettle(a, `[1,"asked",`+routertest.CancelAndProgressFeatures+`]`, `[16,1,{},"com.mine"]`)
	c.SendAndSettle(authorizer, `[70,1,{},[{"allow":true,"cache":true}]]`)
	c.SendAndSettle(a, `[16,2,{},"com.mine"]`)
	c.Now += int64(11 * time.Second)
	c.SendAndSettle(a, `[16,3,{},"com.mine"]`)
	if s := c.Nodes[0].Workers[0].Stats(); s.Published != 2 || s.Callouts != 2 {
		t.Errorf("%d publications, want 2; %d auth callouts, want 2", s.Published, s.Callouts)
	}
}
