package link

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func meshOf(t interface {
	Fatalf(string, ...any)
}, names ...string) *mesh {
	w := newMesh(nil, names...)
	w.fail = t.Fatalf
	w.meet()
	w.run(2e9)
	return w
}

func (m *mesh) allUp(t interface{ Fatalf(string, ...any) }, relayed int) {
	links := m.links()
	if got, want := strings.Count(links, " up"), len(m.nodes)*(len(m.nodes)-1); got != want {
		t.Fatalf("%d links are up, want all %d: %s", got, want, links)
	}
	if got := strings.Count(links, "(over "); got != relayed {
		t.Fatalf("%d links are relayed, want %d: %s", got, relayed, links)
	}
}

func (m *mesh) cutBoth(a, b string, on bool) {
	m.cut(a, b, on)
	m.cut(b, a, on)
}

// A relay is used only while there is no direct path, and forwards nothing once that returns.
func TestRelayIsUsedOnlyWithoutADirectPath(t *testing.T) {
	for _, oneWay := range []bool{false, true} {
		w := meshOf(t, "a", "b", "c")
		w.allUp(t, 0)
		a := w.node("a")
		b := w.node("b")

		w.cut("a", "b", true)
		w.cut("b", "a", !oneWay)
		for range 600 {
			a.publish("b", 1, 100)
			b.publish("a", 2, 100)
			w.run(1e7)
		}
		w.allUp(t, 2)
		w.run(1e9)
		if n := a.got["b"][3]; n != 600 {
			t.Fatalf("one way %v: a got %d frames during the partition, want 600", oneWay, n)
		}
		if n := b.got["a"][2]; n != 600 {
			t.Fatalf("one way %v: b got %d frames during the partition, want 600", oneWay, n)
		}

		w.cutBoth("a", "b", false)
		w.run(10e9)
		w.allUp(t, 0)

		frames := w.node("c").d.Stats().Frames
		if frames < 100 {
			t.Fatalf("one way %v: the relay forwarded %d frames during the partition, want at least 100",
				oneWay, frames)
		}

		a.publish("b", 1, 100)
		w.run(5e9)
		if n := b.got["a"][2]; n != 601 {
			t.Fatalf("one way %v: b has %d frames after the partition, want 601", oneWay, n)
		}

		stats := w.node("c").d.Stats()
		if stats.Frames != frames {
			t.Fatalf("one way %v: the relay forwarded %d frames after the partition, want none",
				oneWay, stats.Frames-frames)
		}
		if stats.Strange != 0 {
			t.Fatalf("one way %v: the relay counted %d invalid items, want none", oneWay, stats.Strange)
		}
		if n := a.lost + b.lost + w.node("c").lost; n != 0 {
			t.Fatalf("one way %v: the nodes reported %d lossy resets, want none", oneWay, n)
		}
		if n := len(a.d.conns) + len(b.d.conns); n != 0 {
			t.Fatalf("one way %v: %d virtual connections remain, want none", oneWay, n)
		}
	}
}

// Calls survive a partition if a relay is found in time, and fail otherwise.
func TestCallsSurviveIfARelayIsFoundInTime(t *testing.T) {
	for _, names := range [][]string{{"a", "b", "c"}, {"a", "b"}} {
		w := meshOf(t, names...)

		w.cutBoth("a", "b", true)
		w.run(3e9)
		if failed := w.node("a").calls + w.node("b").calls; (failed == 0) != (len(names) == 3) {
			t.Errorf("%v: calls failed %d times, want failures exactly when there is no relay", names, failed)
		}
	}
}

// A refused redial fails calls immediately. Direct dialing continues while a relay that has not
// noticed the crash is tried, so a restarted peer is found at once.
func TestCallsToADeadProcessFailAtOnce(t *testing.T) {
	w := meshOf(t, "a", "b", "c")
	a := w.node("a")
	dials := 0
	a.on = func(peer string, e *Effect) {
		if peer == "b" && e.Kind == FxDial {
			dials++
		}
	}

	w.kill("b", "a")
	w.run(10e6)
	if a.calls == 0 {
		t.Error("calls wait although the redial was refused")
	}

	w.run(700e6)
	if dials < 3 {
		t.Errorf("only %d dials while a relay was tried, want at least 3", dials)
	}
}

// In a one-way partition, the peer's kernel retransmits unacknowledged data for seconds. Calls must
// still fail as quickly as in a full partition, whenever it begins.
func TestRetransmittedBytesDoNotProveLiveness(t *testing.T) {
	for phase := int64(0); phase < int64(2*heartbeatInterval); phase += 30e6 {
		w := meshOf(t, "a", "b")
		a := w.node("a")
		w.run(phase)

		w.cutBoth("a", "b", true)
		a.feed("b", Input{Kind: InData, Call: true, Bytes: []byte("a call")})
		for range 15 {
			if c := a.m["b"].conns.current; c != nil {
				a.feed("b", Input{Kind: InBytes, Conn: c.id, Bytes: []byte{c.protocolVersion, kindBatch}})
			}
			w.run(100e6)
		}

		if a.calls == 0 {
			t.Errorf("calls are still pending after 1.5 s without a heartbeat: %s (partition after %d ms)",
				w.links(), phase/1e6)
		}
	}
}

// Both ends are busy when one direction fails. The muted end keeps receiving new data until the
// peer's kernel waits for acknowledgements, and then retransmissions.
func TestCallDetectsAOneWayPartition(t *testing.T) {
	for _, mute := range []string{"a", "b"} {
		other := map[string]string{"a": "b", "b": "a"}[mute]
		for phase := int64(0); phase < int64(heartbeatInterval); phase += 30e6 {
			w := meshOf(t, "a", "b")
			n := w.node(mute)
			talk := func(d int64) {
				for range d / 20e6 {
					n.publish(other, 1, 100)
					w.node(other).publish(mute, 1, 100)
					w.run(20e6)
				}
			}

			talk(2e9)
			w.run(phase)

			n.number(other, 1, 100, true)
			w.cut(mute, other, true)
			talk(280e6)
			w.cut(other, mute, true)
			for range 12 {
				if c := n.m[other].conns.current; c != nil {
					n.feed(other, Input{Kind: InBytes, Conn: c.id, Bytes: []byte{c.protocolVersion, kindBatch}})
				}
				talk(100e6)
			}

			if n.calls == 0 {
				t.Errorf("%s is muted, but its call is still pending after 1.5 s: %s (partition after %d ms)",
					mute, w.links(), phase/1e6)
			}
		}
	}
}

// The relay is the usable neighbour with the lowest total RTT, with ties broken by name. Another
// one takes over when it fails.
func TestTheBestNeighbourRelays(t *testing.T) {
	over := func(w *mesh, want string) {
		t.Helper()
		if s := w.links(); !strings.Contains(s, "a>b up(over "+want+")") {
			t.Fatalf("the link from a to b is not relayed by %s: %s", want, s)
		}
	}

	w := newMesh(nil, "a", "b", "c", "d", "e")
	w.fail = t.Fatalf
	for _, p := range []string{"a", "b"} {
		for n, d := range map[string]int64{"c": 40e6, "d": 10e6, "e": 20e6} {
			w.delay[[2]string{p, n}] = d
			w.delay[[2]string{n, p}] = d
		}
	}
	w.meet()
	w.run(20e9)
	w.allUp(t, 0)

	w.cutBoth("a", "b", true)
	w.run(3e9)
	over(w, "d")

	w.cutBoth("d", "b", true)
	w.run(4e9)
	over(w, "e")

	w.cutBoth("e", "a", true)
	w.run(4e9)
	over(w, "c")

	w = meshOf(t, "a", "b", "d", "c")
	w.cutBoth("a", "b", true)
	w.run(3e9)
	if s := w.links(); !strings.Contains(s, "a>b up(over ") {
		t.Fatalf("the link from a to b uses neither of two equal relays: %s", s)
	}
}

// A node without relay support gets no relay items, either as an end or as a neighbour.
func TestOlderNodesGetNoRelayItems(t *testing.T) {
	w := newMesh(func(self, peer string, c *Config) { c.Relay = self != "c" }, "a", "b", "c")
	w.fail = t.Fatalf
	for _, n := range w.nodes[:2] {
		n.on = func(peer string, e *Effect) {
			if e.Kind == FxWrite && peer == "c" && e.Bytes[1] == kindBatch {
				for _, item := range itemsOf(e.Bytes[2:]) {
					if item == itemRelay || item == itemNeighbours {
						t.Errorf("the item %#x was sent to a node that does not know it", item)
					}
				}
			}
		}
	}

	w.meet()
	w.run(2e9)
	w.cutBoth("a", "b", true)
	w.run(5e9)

	links := w.links()
	if strings.Contains(links, "over") {
		t.Fatalf("a link is relayed by a node without relay support: %s", links)
	}
	if !strings.Contains(links, "a>b suspect") {
		t.Fatalf("a does not suspect b, although there is no path: %s", links)
	}
}

// itemsOf lists the types of a batch's items.
func itemsOf(b []byte) (types []byte) {
	for len(b) > 0 {
		item := b[0]
		b = b[1:]
		if item&itemData != 0 {
			_, n := readUvarint(b)
			b = b[n:]
		}
		size, n := readUvarint(b)
		b = b[n+int(size):]
		types = append(types, item)
	}
	return types
}

// A relay with a full queue closes the path instead of waiting or buffering. Another relay takes
// over without loss.
func TestAFullNeighbourEndsThePath(t *testing.T) {
	w := meshOf(t, "a", "b", "c", "d")
	a := w.node("a")
	b := w.node("b")
	w.cutBoth("a", "b", true)
	w.run(3e9)
	w.allUp(t, 2)

	via := a.d.Via(a.m["b"].conns.current.id)
	w.node(via).full["b"] = true
	for range 100 {
		a.publish("b", 1, 1000)
		w.run(1e7)
	}
	w.run(2e9)

	newVia := a.d.Via(a.m["b"].conns.current.id)
	if newVia == via {
		t.Fatalf("the link still uses the full relay %s, want the other one", via)
	}
	if newVia == "" {
		t.Fatalf("the link uses no relay after %s became full, want the other one", via)
	}
	if n := b.got["a"][2]; n != 100 {
		t.Fatalf("%d frames arrived, want all 100", n)
	}
	if w.node(via).d.Stats().Crowded == 0 {
		t.Fatalf("the relay %s did not count its full queue", via)
	}
	if n := a.lost + b.lost; n != 0 {
		t.Fatalf("changing the relay caused %d lossy resets, want none", n)
	}
}

// Nodes that never had a direct path can link through a relay.
func TestNodeThatJoinsDuringAPartitionIsRelayed(t *testing.T) {
	w := newMesh(nil, "a", "b", "c")
	w.fail = t.Fatalf
	w.cutBoth("a", "b", true)
	w.meet()
	w.run(6e9)
	w.allUp(t, 2)
}

// Items with a forged sender, an invalid receiver or a malformed header are not forwarded.
func TestForgedRelayItemsAreNotForwarded(t *testing.T) {
	w := meshOf(t, "a", "b", "c")
	c := w.node("c")
	item := func(from, to string) []byte {
		return appendRelayItem(nil, &relayHeader{
			fromDialer:   true,
			dialNumber:   7,
			senderName:   []byte(from),
			receiverName: []byte(to),
		}, []byte("x"))
	}

	for _, bad := range [][]byte{
		item("b", "a"), item("a", "a"), item("a", "nobody"), item("b", "b"), item("nobody", "b"), {0}, nil,
	} {
		for _, f := range c.d.Item("a", bad, nil) {
			if f.Peer != "a" {
				t.Errorf("the forged item %x caused an input for %s, want only a reply to a", bad, f.Peer)
			}
			if f.In.Kind != InRelay {
				t.Errorf("the forged item %x caused the input %+v, want a relay item", bad, f.In)
			}

			h, _, ok := readRelayItem(f.In.Bytes)
			if !ok {
				t.Errorf("the forged item %x got the unreadable reply %x", bad, f.In.Bytes)
			}
			if !h.closesConn {
				t.Errorf("the forged item %x got the reply %+v, want it to close the path", bad, h)
			}
		}
	}

	feeds := c.d.Item("a", item("a", "b"), nil)
	if len(feeds) != 1 {
		t.Fatalf("a valid item caused the inputs %+v, want one", feeds)
	}
	if feeds[0].Peer != "b" {
		t.Errorf("a valid item was forwarded to %s, want b", feeds[0].Peer)
	}
	if s := c.d.Stats(); s.Frames != 1 {
		t.Errorf("the relay counts %d forwarded frames, want only the valid one", s.Frames)
	}
}

// Relayed lanes are delivered in order and exactly once under short one-way and two-way partitions
// (P8).
func TestP8_RelaysLoseDoubleAndReorderNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"a", "b", "c", "d"}[:rapid.IntRange(3, 4).Draw(t, "nodes")]
		w := newMesh(nil, names...)
		w.fail = t.Fatalf
		lat := rapid.SampledFrom([]int64{1e5, 5e6}).Draw(t, "latency")
		rnd := seeded(rapid.Uint64().Draw(t, "seed"))
		w.latency = func() int64 { return lat + int64(rnd()%uint64(lat)) }
		w.meet()
		w.run(1e9)

		some := func(what string) *meshNode { return w.nodes[rapid.IntRange(0, len(names)-1).Draw(t, what)] }
		for range rapid.IntRange(5, 30).Draw(t, "steps") {
			n := some("node")
			p := some("peer")
			if n == p {
				w.run(rapid.Int64Range(1, 5e8).Draw(t, "for"))
				continue
			}

			switch rapid.IntRange(0, 6).Draw(t, "what") {
			case 0, 1, 2:
				for range rapid.IntRange(1, 20).Draw(t, "frames") {
					n.publish(p.name, rapid.Uint64Range(0, 3).Draw(t, "hash"), sizes.Draw(t, "size"))
				}
			case 3:
				w.cut(n.name, p.name, true)
				w.run(rapid.Int64Range(1, 25e8).Draw(t, "for"))
			case 4:
				w.cutBoth(n.name, p.name, true)
				w.run(rapid.Int64Range(1, 25e8).Draw(t, "for"))
			case 5:
				clear(w.cuts)
			case 6:
				n.full[p.name] = !n.full[p.name]
			}

			if w.now > 25e9 { // no outage may outlast the window
				break
			}
		}

		clear(w.cuts)
		for _, n := range w.nodes {
			clear(n.full)
		}
		w.run(30e9)

		w.allUp(t, 0)
		for _, n := range w.nodes {
			if n.lost != 0 {
				t.Fatalf("%s reported %d lossy resets, want none", n.name, n.lost)
			}
			if len(n.d.conns) != 0 {
				t.Fatalf("%s keeps %d virtual connections, want none", n.name, len(n.d.conns))
			}
			for _, p := range n.peers() {
				if got := w.node(p).got[n.name]; *n.sent[p] != *got {
					t.Fatalf("%s sent %v frames per lane to %s, but %v arrived", n.name, *n.sent[p], p, *got)
				}
			}
		}
	})
}

// TestHelloWithoutFeatures checks that a hello without the features field announces no features.
func TestHelloWithoutFeatures(t *testing.T) {
	h := hello{
		minProtocol:    1,
		maxProtocol:    1,
		nodeName:       "a",
		challenge:      make([]byte, challengeLen),
		connGeneration: 7,
		features:       featureRelay,
	}
	b := appendHello(nil, &h)
	b[0] -= helloFieldCount - minHelloFields

	got, ok := readHello(b[:len(b)-5]) // without the features, the expected incarnation and the empty padding
	if !ok {
		t.Fatal("a hello without the optional fields is unreadable")
	}
	if got.connGeneration != 7 {
		t.Fatalf("the short hello has the generation %d, want 7", got.connGeneration)
	}
	if got.features != 0 {
		t.Fatalf("the short hello announces the features %#x, want none", got.features)
	}
}

// A neighbour that repeatedly opens and closes unsolicited paths leaves only one failure record.
func TestFailuresOfOneNeighbourAreRememberedOnce(t *testing.T) {
	w := meshOf(t, "a", "b", "c")
	a := w.node("a")
	hello := appendHello([]byte{0, kindHello},
		&hello{minProtocol: 1, maxProtocol: 1, nodeName: "b", challenge: make([]byte, challengeLen)})

	for n := range uint64(1000) {
		h := relayHeader{fromDialer: true, dialNumber: n, senderName: []byte("b"), receiverName: []byte("a")}
		a.feeds(a.d.Item("c", appendRelayItem(nil, &h, hello), nil))
		h.closesConn = true
		a.feeds(a.d.Item("c", appendRelayItem(nil, &h, nil), nil))
	}

	peer := a.d.peers["b"]
	if n := len(peer.triedRelays); n > 1 {
		t.Fatalf("%d failures of one relay are recorded, want at most 1", n)
	}
	if n := len(peer.conns); n != 0 {
		t.Fatalf("the peer keeps %d closed virtual connections, want none", n)
	}
	if n := len(a.d.conns); n != 0 {
		t.Fatalf("the node keeps %d closed virtual connections, want none", n)
	}
}
