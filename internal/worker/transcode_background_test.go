package worker_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// inlineBytes makes small test payloads count as large.
const inlineBytes = 100

var padding = strings.Repeat("x", inlineBytes)

// placements are the node and worker of a receiver whose sender is on worker 0 of node 0.
var placements = map[string][2]int{"same worker": {0, 0}, "other worker": {0, 1}, "other node": {1, 1}}

// peer is a session that records the type and the payload of each message.
type peer struct {
	*routertest.Client
	got []string
}

func newPeer(c *routertest.Cluster, place [2]int, s wamp.Serializer, maxMessage int, setup ...string) *peer {
	p := &peer{Client: c.Connect(fmt.Sprint(s, place), place[0], place[1], s, maxMessage)}
	c.SendAndSettle(p.Client, `[1,"r",`+routertest.EveryFeature+`]`)
	c.SendAndSettle(p.Client, setup...)
	p.OnReceive = func(kind string, msg []byte) {
		if kind != "" {
			if kind != "paused" && kind != "resumed" {
				p.got = append(p.got, kind)
			}
			return
		}
		var m codec.Message
		if err := new(codec.Parser).Parse(s, msg, &m); err != nil {
			c.T.Fatalf("%s received a malformed message: %v", p.Name, err)
		}
		text, err := new(codec.Transcoder).TranscodePayload(nil, s, wamp.JSON, m.Payload)
		if err != nil {
			text = []byte("not JSON")
		}
		if len(text) > 10*inlineBytes {
			text = fmt.Appendf(nil, "%d bytes", len(text))
		} else if uri := string(m.URI); strings.HasPrefix(uri, "wamp.") {
			text = nil
		}
		p.got = append(p.got,
			strings.Join(
				strings.Fields(fmt.Sprintf("%v %s %s",
					m.Type, m.URI, strings.ReplaceAll(string(text), padding, "large"))), " "))
	}
	return p
}

func (p *peer) want(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(p.got, want) {
		t.Fatalf("%s got %q, want %q", p.Name, p.got, want)
	}
	p.got = nil
}

// sendColliding sends a large MessagePack payload whose keys collide in JSON.
func (p *peer) sendColliding(head string) {
	p.SendRaw(message(wamp.MsgPack, routertest.EncodeFromJSON(p.Node.Cluster.T, wamp.MsgPack, head),
		codec.Payload{N: 1, Raw: []byte("\x92\x82\x01\xa1a\xa11\xa1b\xd9\x64" + padding)}))
}

func large(head string) string { return head + `,["` + padding + `"]]` }

// eachPlacement runs a test with conversions that complete only when it calls release.
func eachPlacement(t *testing.T, test func(t *testing.T, c *routertest.Cluster, place [2]int, release func())) {
	for name, place := range placements {
		t.Run(name, func(t *testing.T) {
			c := routertest.New(t, 2, 2, 0, session.Limits{InlineConversionBytes: inlineBytes})
			c.HoldConversions = true
			test(t, c, place, func() {
				c.Settle()
				c.HoldConversions = false
				c.Settle()
				c.HoldConversions = true
			})
			c.HoldConversions = false
			c.DisconnectAll()
			c.ExpectNoStateLeft()
		})
	}
}

const subscribeT, registerP = `[32,1,{},"t"]`, `[64,1,{},"p"]`

func TestLargeEventDelaysOnlyItsReceivers(t *testing.T) {
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, release func()) {
		publisher := newPeer(c, [2]int{}, wamp.JSON, 0)
		same := newPeer(c, place, wamp.JSON, 0, subscribeT, `[32,2,{},"u"]`)
		bystander := newPeer(c, place, wamp.MsgPack, 0, `[32,1,{},"u"]`)
		twice := newPeer(c, place, wamp.MsgPack, 0, subscribeT, `[32,2,{"match":"prefix"},"t"]`, `[32,3,{},"u"]`)
		cbor := newPeer(c, place, wamp.CBOR, 0, subscribeT, `[32,2,{},"u"]`)
		leaves := newPeer(c, place, wamp.CBOR, 0, subscribeT)
		breaks := newPeer(c, place, wamp.CBOR, 0, subscribeT)
		c.SendAndSettle(publisher.Client, `[16,1,{},"u",[1]]`, large(`[16,2,{},"t"`),
			`[16,3,{},"u",[3]]`, `[16,4,{},"u",[4]]`)
		c.Disconnect(publisher.Client)
		c.Disconnect(breaks.Client)
		c.SendAndSettle(leaves.Client, `[6,{},"wamp.close.normal"]`)
		same.want(t, "EVENT [1]", `EVENT ["large"]`, "EVENT [3]", "EVENT [4]")
		bystander.want(t, "EVENT [1]", "EVENT [3]", "EVENT [4]")
		twice.want(t, "EVENT [1]")
		cbor.want(t, "EVENT [1]")
		leaves.want(t)
		release()
		twice.want(t, `EVENT ["large"]`, `EVENT ["large"]`, "EVENT [3]", "EVENT [4]")
		cbor.want(t, `EVENT ["large"]`, "EVENT [3]", "EVENT [4]")
		leaves.want(t, `EVENT ["large"]`, "GOODBYE wamp.close.goodbye_and_out", "closed")
		breaks.want(t)
		if n := c.Nodes[place[0]].ConversionCount; n != 2 {
			t.Errorf("%d conversions for two serializers", n)
		}
	})
}

func TestLargeEventThatCannotBeSent(t *testing.T) {
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, release func()) {
		publisher := newPeer(c, [2]int{}, wamp.MsgPack, 0)
		json := newPeer(c, place, wamp.JSON, 0, subscribeT)
		cbor := newPeer(c, place, wamp.CBOR, 0, subscribeT)
		small := newPeer(c, place, wamp.CBOR, 2000, subscribeT)
		publisher.sendColliding(`[16,1,{},"t"]`)
		publisher.Send(`[16,2,{},"t",["` + strings.Repeat("y", 2000) + `"]]`)
		publisher.Send(`[16,3,{},"t",[3]]`)
		release()
		json.want(t, "EVENT 2004 bytes", "EVENT [3]")
		cbor.want(t, "EVENT not JSON", "EVENT 2004 bytes", "EVENT [3]")
		small.want(t, "EVENT not JSON", "EVENT [3]")
		if s := c.Nodes[place[0]].Workers[place[1]].Stats(); s.EventsUncarriable != 1 || s.EventsTooLarge != 1 ||
			s.Events != 7 {
			t.Errorf("counted %d events, %d not convertible and %d too large",
				s.Events, s.EventsUncarriable, s.EventsTooLarge)
		}
	})
}

func TestLargeCallsKeepTheirOrder(t *testing.T) {
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, release func()) {
		caller := newPeer(c, [2]int{}, wamp.CBOR, 0)
		callee := newPeer(c, place, wamp.JSON, 0, registerP)
		c.SendAndSettle(caller.Client, large(`[48,1,{"receive_progress":true},"p"`),
			`[48,2,{},"p",[2]]`, `[48,3,{},"p",[3]]`)
		callee.want(t)
		release()
		callee.want(t, `INVOCATION ["large"]`, "INVOCATION [2]", "INVOCATION [3]")
		c.SendAndSettle(callee.Client, large(`[70,1,{"progress":true}`), `[70,1,{},[1]]`, large(`[8,68,2,{},"com.bad"`),
			large(`[70,3,{}`))
		c.Disconnect(callee.Client)
		caller.want(t)
		release()
		caller.want(t, `RESULT ["large"]`, "RESULT [1]", `ERROR com.bad ["large"]`, `RESULT ["large"]`)
	})
}

func TestLargeInvocationThatFails(t *testing.T) {
	const failed = "ERROR " + wamp.ErrInvalidArgument
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, release func()) {
		caller := newPeer(c, [2]int{}, wamp.MsgPack, 0)
		callee := newPeer(c, place, wamp.JSON, 2000, registerP)
		caller.sendColliding(`[48,1,{"progress":true},"p"]`)
		c.SendAndSettle(caller.Client, large(`[48,1,{"progress":true},"p"`),
			`[48,1,{},"p",[1]]`, `[48,2,{"progress":true},"p",[2]]`)
		release()
		callee.want(t, "INVOCATION [2]")
		caller.want(t, failed)

		caller.sendColliding(`[48,2,{"progress":true},"p"]`)
		caller.Send(`[48,2,{},"p",[2]]`)
		release()
		callee.want(t, "INTERRUPT")
		caller.want(t, failed)

		caller.sendColliding(`[48,3,{},"p"]`)
		c.SendAndSettle(caller.Client, `[49,3,{"mode":"kill"}]`, `[48,4,{},"p",["`+strings.Repeat("y", 2000)+`"]]`)
		release()
		callee.want(t)
		caller.want(t, failed, "ERROR "+wamp.ErrPayloadSizeExceeded)

		c.SendAndSettle(caller.Client, large(`[48,5,{},"p"`))
		c.Disconnect(callee.Client)
		release()
		caller.want(t, "ERROR "+wamp.ErrCanceled)
	})
}

func TestLargeResultThatFails(t *testing.T) {
	const failed = "ERROR " + wamp.ErrInvalidArgument
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, release func()) {
		callee := newPeer(c, [2]int{}, wamp.MsgPack, 0, registerP)
		caller := newPeer(c, place, wamp.JSON, 2000)
		for id := 1; id <= 5; id++ {
			c.SendAndSettle(caller.Client, fmt.Sprintf(`[48,%d,{"receive_progress":true},"p"]`, id))
		}
		callee.got = nil
		callee.sendColliding(`[70,1,{"progress":true}]`)
		callee.Send(large(`[70,1,{"progress":true}`))
		callee.Send(`[70,1,{},[1]]`)
		callee.sendColliding(`[70,2,{"progress":true}]`)
		callee.Send(`[70,3,{},["` + strings.Repeat("y", 2000) + `"]]`)
		callee.Send(`[8,68,4,{},"com.bad",["` + strings.Repeat("y", 2000) + `"]]`)
		callee.Send(`[70,5,{},[5]]`)
		release()
		caller.want(t, failed, failed, "ERROR "+wamp.ErrPayloadSizeExceeded, "ERROR com.bad", "RESULT [5]")
		callee.want(t, "INTERRUPT")
	})
}

func TestHeldOutputPausesItsSenders(t *testing.T) {
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, release func()) {
		bulk := newPeer(c, [2]int{}, wamp.JSON, 0)
		ticker := newPeer(c, [2]int{}, wamp.MsgPack, 0)
		subscriber := newPeer(c, place, wamp.MsgPack, 0, subscribeT)
		overLimit := `[16,1,{},"t",["` + strings.Repeat("y", 1<<20) + `"]]`
		c.SendAndSettle(bulk.Client, overLimit)
		c.SendAndSettle(ticker.Client, `[16,1,{},"t"]`)
		if !bulk.Paused || ticker.Paused {
			t.Fatalf("paused: the sender of the large event %v, the other %v", bulk.Paused, ticker.Paused)
		}
		c.SendAndSettle(ticker.Client, overLimit)
		if !ticker.Paused {
			t.Fatal("a sender can add to the held output without limit")
		}
		release()
		if bulk.Paused || ticker.Paused {
			t.Fatal("a sender is still paused after the conversion")
		}
		subscriber.want(t, "EVENT 1048580 bytes", "EVENT", "EVENT 1048580 bytes")
		c.SendAndSettle(bulk.Client, overLimit)
		c.Disconnect(subscriber.Client)
		c.Settle()
		if bulk.Paused {
			t.Fatal("a sender waits for a receiver that has left")
		}
	})
}

func TestHeldOutputIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	testHeldOutputLimit(t, session.Limits{}, worker.MaxHeldOutputBytes)
	testHeldOutputLimit(t, session.Limits{HeldBytes: 4 << 20}, 4<<20)
}

func testHeldOutputLimit(t *testing.T, limits session.Limits, limit int) {
	c := routertest.New(t, 1, 1, 0, limits)
	c.HoldConversions = true
	publisher := newPeer(c, [2]int{}, wamp.MsgPack, 0)
	subscriber := newPeer(c, [2]int{}, wamp.CBOR, 0, subscribeT)
	const size, extra = 1 << 20, 3
	var got []byte
	subscriber.OnReceive = func(_ string, msg []byte) { got = append(got, msg[len(msg)-1]) }
	msg := message(wamp.MsgPack, routertest.EncodeFromJSON(t, wamp.MsgPack, `[16,1,{},"t"]`),
		codec.Payload{N: 1, Raw: append([]byte("\x91\xc6\x00\x10\x00\x00"), make([]byte, size)...)})
	var want []byte
	for i := range byte(limit/size + extra) {
		msg[len(msg)-1], want = i, append(want, i)
		publisher.SendRaw(msg)
	}
	if len(got) != extra {
		t.Errorf("%d events were converted on the loop, want the %d above the limit", len(got), extra)
	}
	c.HoldConversions = false
	c.Settle()
	if !slices.Equal(got, want) {
		t.Errorf("got the events %v", got)
	}
}

func TestDrainWaitsForConversions(t *testing.T) {
	eachPlacement(t, func(t *testing.T, c *routertest.Cluster, place [2]int, _ func()) {
		publisher := newPeer(c, [2]int{}, wamp.JSON, 0)
		subscriber := newPeer(c, place, wamp.CBOR, 0, subscribeT)
		c.SendAndSettle(publisher.Client, large(`[16,1,{},"t"`))
		c.FeedAllWorkers(worker.Input{Kind: worker.InDrain, On: true})
		if n := c.Nodes[place[0]].Workers[place[1]].Sessions(); n != 1 {
			t.Fatalf("%d sessions remain, want the subscriber", n)
		}
		c.FeedAllWorkers(worker.Input{Kind: worker.InDrain})
		subscriber.want(t, `EVENT ["large"]`, "GOODBYE "+wamp.CloseSystemShutdown)
	})
}

// Each subscriber gets each publisher's events complete and in order, whenever the conversions
// finish.
func TestConversionsKeepTheOrder(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		c := routertest.New(t, 2, 2, seed, session.Limits{InlineConversionBytes: inlineBytes})
		random := rand.New(rand.NewPCG(seed, 0))
		peers := make([]*peer, 9)
		for i := range peers {
			peers[i] = newPeer(c, [2]int{random.IntN(2), random.IntN(2)}, routertest.AllSerializers[i%3], 0,
				`[32,1,{},"all"]`, fmt.Sprintf(`[32,2,{},"t%d"]`, i/5))
		}
		want := make([][3][]string, len(peers)) // by subscriber and publisher
		for n := range 100 {
			from, topic, text := random.IntN(3), []string{"all", "t0", "t1"}[random.IntN(3)],
				[]string{"", "", padding}[random.IntN(3)]
			peers[from].Send(fmt.Sprintf(`[16,1,{"exclude_me":false},%q,[%d,%d,%q]]`, topic, from, n, text))
			for i := range peers {
				if topic == "all" || topic == fmt.Sprint("t", i/5) {
					want[i][from] = append(want[i][from],
						fmt.Sprintf(`EVENT [%d,%d,%q]`, from, n, strings.ReplaceAll(text, padding, "large")))
				}
			}
			for range random.IntN(8) {
				c.Step()
			}
			if n == 50 {
				c.Disconnect(peers[8].Client)
			}
		}
		c.Settle()
		for i, p := range peers[:8] {
			for from, want := range want[i] {
				got := slices.DeleteFunc(slices.Clone(p.got), func(s string) bool {
					return !strings.HasPrefix(s, fmt.Sprintf("EVENT [%d,", from))
				})
				if !slices.Equal(got, want) {
					t.Fatalf("seed %d: %s got %q, want %q", seed, p.Name, got, want)
				}
			}
		}
		c.DisconnectAll()
		c.ExpectNoStateLeft()
	}
}
