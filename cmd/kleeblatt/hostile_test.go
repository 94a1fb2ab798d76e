//go:build unix

package main

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const (
	outboxBound  = 8 << 20  // --limit-outbox
	messageBound = 16 << 20 // --limit-message
	// heapSlack is the allowance for unrelated heap growth: uncollected garbage, and the buffers of
	// healthy subscribers.
	heapSlack = 48 << 20
	// flatSlack is the allowance for cases in which the node should buffer nothing.
	flatSlack = 16 << 20
)

// grewBy checks that the peak resident memory since forgetPeak exceeds base by no more than atMost.
func (p *proc) grewBy(what string, base, atMost int) {
	p.t.Helper()
	grown := p.memory("VmHWM") - base
	p.t.Logf("%s: resident memory of %s grew by %.1f MiB, at most %d are allowed", what, p.name, float64(grown)/(1<<20), atMost>>20)
	if grown > atMost {
		p.t.Errorf("%s: resident memory of %s grew by %d MiB", what, p.name, grown>>20)
	}
}

func needsProc(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("resident memory is read from /proc")
	}
}

// TestProcessSubscriberThatNeverReadsW2 floods a subscriber that never reads with 1 KiB events,
// from its own node and from another (P13, P31). Memory stays within the send queue limit, the
// session is closed and counted, and the other subscribers receive everything.
func TestProcessSubscriberThatNeverReadsW2(t *testing.T) {
	needsProc(t)
	c := startCluster(t, 2)
	near, far := c.nodes[0], c.nodes[1]
	const events = 40_000
	filler := strings.Repeat("x", 1<<10)
	for round, from := range []*proc{far, near} {
		topic := fmt.Sprint("com.flood.", from.name)
		readers := map[*proc]*listener{}
		for _, p := range c.nodes {
			readers[p] = listen(t, connect(t, client.Config{Serializer: wamp.MsgPack}, p.rs()), topic)
		}
		deaf := joinRaw(t, near.client, speeches()[round], smallBuffer)
		deaf.subscribe(topic)
		pub := connect(t, client.Config{Serializer: wamp.MsgPack}, from.rs())
		c.awaitMesh()
		closed := near.metric("kleeblatt_slow_consumers_closed_total", "")
		bases := map[*proc]int{near: near.forgetPeak(), far: far.forgetPeak()}

		ctx, cancel := contextOf(t)
		defer cancel()
		for n := range events {
			if _, err := pub.Publish(ctx, topic, client.Args(n+1, filler), nil); err != nil {
				t.Fatal(err)
			}
		}
		for _, p := range c.nodes {
			readers[p].complete("a reader at "+p.name, topic, 1, events)
			p.grewBy("a flood from "+from.name, bases[p], outboxBound+outboxBound/4+heapSlack)
		}
		if now := near.metric("kleeblatt_slow_consumers_closed_total", ""); now != closed+1 {
			t.Errorf("the count of slow consumers went from %v to %v, want one more", closed, now)
		}
		deaf.ended()
	}
}

// attack is an input that tries to make the router buffer or reserve memory.
type attack struct {
	name   string
	speech speech
	joined bool // sent after WELCOME
	conns  int
	stays  bool // the input is valid so far, so the connection stays open
	bytes  func(p *rawPeer) []byte
	repeat int // maximum number of times that bytes is sent
	grows  int // allowed growth for all connections; a growing message may use twice its limit
}

func attacks() []attack {
	ws, rs := speech{true, wamp.JSON}, speech{false, wamp.MsgPack}
	part := make([]byte, 64<<10)
	for i := range part {
		part[i] = ' ' // a valid prefix of JSON
	}
	fragment := func(*rawPeer) []byte { return webFrame(nil, opContinuation, uint64(len(part)), part) }
	huge := func(p *rawPeer) []byte { return webFrame(nil, finBit|p.opcode(), 1<<40, part[:100]) }
	long := func(*rawPeer) []byte { return rawFrame(nil, 1<<24-1, part[:100]) }
	const endless = 4 * messageBound / (64 << 10)
	return []attack{
		{name: "endless fragments, no session", speech: ws, conns: 20, bytes: fragment, repeat: endless, grows: flatSlack},
		{name: "a header of 2^40, no session", speech: ws, conns: 50, bytes: huge, repeat: 1, grows: flatSlack},
		{name: "a header of 2^40", speech: ws, joined: true, conns: 50, bytes: huge, repeat: 1, grows: flatSlack},
		{name: "a prefix of 16 MiB, no session", speech: rs, conns: 50, bytes: long, repeat: 1, grows: flatSlack},
		{name: "a prefix of 16 MiB", speech: rs, joined: true, conns: 50, stays: true, bytes: long, repeat: 1, grows: flatSlack},
		{name: "an unknown frame type", speech: rs, joined: true, conns: 50, repeat: 1, grows: flatSlack,
			bytes: func(*rawPeer) []byte { return rawFrame(nil, 3<<24|100, part[:100]) }},
		// This attack comes last, because the memory that it frees would hide the growth of a later
		// one.
		{name: "endless fragments", speech: ws, joined: true, conns: 3, bytes: fragment, repeat: endless, grows: 3*2*messageBound + heapSlack},
	}
}

// TestProcessHostileBytes checks that announced lengths reserve no memory, that connections that
// exceed a limit are closed, and that other clients are unaffected (P29, P32).
func TestProcessHostileBytes(t *testing.T) {
	needsProc(t)
	c := startCluster(t, 2)
	victim, other := c.nodes[0], c.nodes[1]
	there := listen(t, connect(t, client.Config{}, victim.ws()), "com.calm")
	pub := connect(t, client.Config{}, other.ws())
	c.awaitMesh()
	calm := talk(t, pub, "com.calm", talkEvery)
	for _, a := range attacks() {
		base := victim.forgetPeak()
		var peers []*rawPeer
		for range a.conns {
			p := dialRaw(t, victim.client, a.speech, 0)
			if a.joined {
				p.hello()
			}
			peers = append(peers, p)
		}
		for _, p := range peers {
			a.launch(p)
		}
		for _, p := range peers {
			if !a.stays {
				p.ended()
			}
		}
		there.await(victim.name, "com.calm", int(calm.last.Load())+someTalk)
		victim.grewBy(a.name, base, a.grows)
		if a.stays {
			if open := int(victim.metric("kleeblatt_connections", "")); open < a.conns {
				t.Errorf("%s: %d connections are open", a.name, open)
			}
		}
		for _, p := range peers {
			p.conn.Close()
		}
	}
	last, err := calm.stop()
	if err != nil {
		t.Error(err)
	}
	there.complete(victim.name, "com.calm", 1, last)
	status, _, err := victim.get("/livez")
	if err != nil || status != 200 {
		t.Errorf("/livez: %d, %v", status, err)
	}
}

// launch sends the attack's bytes until the repeat count is reached or a write fails. Writes can
// still succeed after the router has closed its side, because it discards input for a while.
func (a *attack) launch(p *rawPeer) {
	p.conn.SetDeadline(time.Now().Add(patience))
	b := a.bytes(p)
	if a.repeat > 1 {
		b[0] = p.opcode() // the first fragment
	}
	for range a.repeat {
		if p.raw(b) != nil {
			return
		}
		b[0] = opContinuation
	}
}
