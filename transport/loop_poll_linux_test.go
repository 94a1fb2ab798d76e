//go:build !portable

package transport

import (
	"testing"
	"time"
)

// A wait that keeps the processor ends by itself, is not woken by the tick of an earlier one as by an event, and ends early for what happens.
func TestShortWaitEnds(t *testing.T) {
	var p poller
	if err := p.open(); err != nil {
		t.Fatal(err)
	}
	defer p.close()
	began := Nanotime()
	for first := true; first || p.timerAt != 0; first = false { // a signal may end it early
		if n := p.waitHoldingCPU(Nanotime(), -1); n != 0 {
			t.Fatalf("%d events, but nothing has happened", n)
		}
	}
	if waited := Nanotime() - began; waited < maxWaitHoldingCPU {
		t.Errorf("it ended after %d ns", waited)
	}
	p.setTimer(int64(time.Hour))
	p.timerAt = 1 // it is set, and comes after whatever holds this test up
	p.wake()
	if n := p.waitHoldingCPU(Nanotime(), -1); n != 1 || uint32(p.events[0].Fd) != slotWake {
		t.Fatalf("%d events, want the bell", n)
	}
	if p.timerAt != 1 {
		t.Error("the tick that is set is forgotten")
	}
	p.timerAt = Nanotime() + int64(time.Hour) // later than the deadline: it is set anew
	if n := p.waitHoldingCPU(Nanotime(), 1); n != 0 {
		t.Fatalf("%d events after its deadline", n)
	}
}

// A tick that an earlier wait has set does not end a later one before its time: the loop would go to sleep although its peer is about to answer.
func TestShortWaitIgnoresAnEarlierTimer(t *testing.T) {
	var p poller
	if err := p.open(); err != nil {
		t.Fatal(err)
	}
	defer p.close()
	for range 100 { // a signal may end a wait early
		began := Nanotime()
		p.timerAt = began + maxWaitHoldingCPU/10
		p.setTimer(maxWaitHoldingCPU / 10)
		if n := p.waitHoldingCPU(began, -1); n != 0 {
			t.Fatalf("%d events, but nothing has happened", n)
		}
		if Nanotime()-began >= maxWaitHoldingCPU {
			return
		}
	}
	t.Error("it always ends with the earlier tick")
}

// A wait in which others run ends for an event, and at its deadline.
func TestBlockEnds(t *testing.T) {
	var p poller
	if err := p.open(); err != nil {
		t.Fatal(err)
	}
	defer p.close()
	go p.wake()
	if p.waitBlocking(Nanotime(), -1); p.eventCount != 1 || uint32(p.events[0].Fd) != slotWake {
		t.Fatalf("%d events, want the bell", p.eventCount)
	}
	began := Nanotime()
	if p.waitBlocking(began, int64(time.Millisecond)); p.eventCount != 1 || uint32(p.events[0].Fd) != slotTimer {
		t.Fatalf("%d events, want the tick", p.eventCount)
	}
	if Nanotime()-began < int64(time.Millisecond) {
		t.Error("it ended before its deadline")
	}
}

// A loop whose waits are long gives the processor away at once; one short wait, and it lingers again.
func TestShortWaitIsSkippedAfterLongWait(t *testing.T) {
	l := bareLoop(t, &hooks{})
	for tries := 0; !l.lastWaitWasLong; tries++ { // this process may be stopped until the long wait is a short one
		if tries == 1000 {
			t.Fatal("it still lingers after a long wait")
		}
		l.runIteration()
		l.handlerDeadline = l.now + 4*maxWaitHoldingCPU
		l.waitForEvents()
	}
	for range 1000 { // this process may be stopped in a wait that is no wait at all
		l.runIteration()
		l.poller.wake()
		if l.waitForEvents(); !l.lastWaitWasLong {
			return
		}
	}
	t.Error("it does not linger after a short wait")
}
