package eventstore

import "testing"

// A link that resumes after a partition first delivers the peer's old messages, and the peer may
// crash before the others arrive.
func TestOldStatusMakesNoWitness(t *testing.T) {
	for _, receivesNewStatus := range []bool{false, true} {
		a := newBareRoster(1)
		b := newBareRoster(2)
		now := second
		deliver := func(messages []OutgoingMessage, to *Roster) {
			for _, m := range messages {
				if err := to.Receive(now, 1, m.Bytes, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		connect := func(resumed bool) {
			a.LinkUp(now, 1, 2, resumed)
			b.LinkUp(now, 1, 1, resumed)
			a.Contact(now, 1, now)
		}
		connect(false)
		deliver(b.Messages(), a)
		deliver(a.Messages(), b)
		delayed := append([]OutgoingMessage(nil), b.Messages()...)
		a.LinkDown(now, 1)
		b.LinkDown(now, 1)
		now += 15 * second
		b.runUntil(now) // b now acknowledges without a replica
		connect(true)
		deliver(delayed, a)
		if receivesNewStatus {
			deliver(a.Messages(), b)
			deliver(b.Messages(), a)
		}
		a.Refused(now, 1, now)
		if isWitness := a.findNodeRecord(2).Witnessed; isWitness != receivesNewStatus {
			t.Errorf("the node has the new status: %v, and is a witness: %v", receivesNewStatus, isWitness)
		}
	}
}
