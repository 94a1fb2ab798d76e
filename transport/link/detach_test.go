package link

import (
	"bytes"
	"testing"
)

// detachedPair returns both ends of a detached lane, after its handshake.
func detachedPair(t testing.TB) (now int64, sender *Sender, receiver *Receiver) {
	world := newSim()
	world.fail = t.Fatalf
	ca := testConfig("a", "b")
	cb := testConfig("b", "a")
	ca.Detach = true
	cb.Detach = true
	a, b := world.addPair(ca, cb)
	a.input(Input{Kind: InMember, Alive: true})
	world.run(1e8)

	sender = a.m.DetachSender(world.now, 2)
	a.input(Input{Kind: InTick})
	world.run(1e7)

	hello, _ := ParseLaneHello(sender.Flush(world.now, nil)[0].Bytes)
	receiver = b.m.DetachReceiver(world.now, &hello)
	if receiver == nil {
		t.Fatal("the peer does not expect the lane")
	}

	sender.Receive(world.now, receiver.Flush(world.now, nil)[0].Bytes, nil)
	return world.now, sender, receiver
}

func TestDetachedLaneDoesNotAllocate(t *testing.T) {
	now, sender, receiver := detachedPair(t)
	frame := make([]byte, 200)
	delivered := 0
	var sent, received []Effect

	round := func() {
		for range 1000 {
			sender.Add(frame, false, true)
		}
		sent = sender.Flush(now, sent[:0])

		for _, e := range sent {
			if e.Kind == FxWrite {
				received = receiver.Receive(now, e.Bytes, received[:0])
				delivered += len(received)
			}
		}

		received = receiver.Flush(now, received[:0])
		sender.Receive(now, received[0].Bytes, nil)
	}

	round()
	if n := testing.AllocsPerRun(100, round); n > 0 {
		t.Errorf("a round made %v allocations, want none", n)
	}
	if delivered != 102*1000 {
		t.Errorf("102 rounds delivered %d frames, want 1000 each", delivered)
	}
}

// FuzzDetachedLane checks that no input on a lane's connection causes a panic, and that only bytes
// of that input are delivered.
func FuzzDetachedLane(f *testing.F) {
	now, sender, receiver := detachedPair(f)
	sender.Add([]byte("a frame"), false, true)
	data := sender.Flush(now, nil)[0].Bytes
	receiver.Receive(now, data, nil)
	f.Add(data)
	f.Add(receiver.Flush(now+int64(DefaultAckDelay), nil)[0].Bytes)
	f.Add(append([]byte{0, kindLaneHello, 2}, "0123456789abcdefa"...))

	f.Fuzz(func(t *testing.T, frame []byte) {
		now, sender, receiver := detachedPair(t)
		if hello, ok := ParseLaneHello(frame); ok && receiver.inbound.machine.Expects(&hello) {
			t.Error("a second connection is accepted for the lane")
		}

		sender.Add([]byte("a frame"), false, true)
		sender.Flush(now, nil)
		sender.Flush(now, sender.Receive(now, frame, nil))

		for _, e := range receiver.Receive(now, bytes.Clone(frame), nil) {
			if e.Kind == FxData && len(e.Bytes) > len(frame) {
				t.Errorf("the lane delivered %d bytes from an input of only %d", len(e.Bytes), len(frame))
			}
		}
		receiver.Flush(now, nil)
	})
}
