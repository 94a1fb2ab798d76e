package clientsuite

import (
	"fmt"
	"testing"

	"kleeblatt/chaos/clients/clientcheck"
)

func TestOnlyACutOfItsConnectionLetsAnOrdinarySubscriptionMissAnEvent(t *testing.T) {
	for cutConnection, wantMissing := range map[int]int{0: 0, 1: 0, 2: 1} {
		c := clientcheck.New(clientcheck.Notices{})
		run := func(name string, command Fields) {
			c.Command(name, command)
			c.Reply(name, Fields{})
		}
		run("page", Fields{"op": "connect"})
		run("backend", Fields{"op": "connect"})
		run("handler", Fields{
			"op": "subscribe", "on": "page", "topic": "t", "options": Fields{"keep": false, "x_barrier": 1.0},
		})
		for n := 1; n <= 2; n++ {
			run(
				fmt.Sprint("event", n),
				Fields{"op": "publish", "on": "backend", "topic": "t", "args": []any{float64(n)}},
			)
		}

		l := &line{run: &randomRun{checker: c}, connections: map[int]*lineConnection{1: {clientName: "page"}}}
		l.observe(transcriptEntry{kind: "is cut", connNumber: cutConnection})
		c.Event("handler", "event", Fields{"topic": "t", "args": []any{2.0}})

		if missing := c.Outstanding(); len(missing) != wantMissing {
			t.Errorf("after a cut of connection %d, the checker reports %q, want %d problems",
				cutConnection, missing, wantMissing)
		}
	}
}
