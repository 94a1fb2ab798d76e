package worker_test

import (
	"fmt"
	"testing"

	"kleeblatt/broker"
	"kleeblatt/broker/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// A history holds its own subscription while it records, independently of clients, and keeps its
// events until it is dropped.
func TestEVH_14_HistoryHoldsItsOwnSubscription(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	n := c.Nodes[0]
	a := c.Join("a", 0, 0, wamp.JSON)
	b := c.Join("b", 0, 0, wamp.JSON)
	h := &route.HistoryConfig{Topic: "t"}
	sendCommand := func(level uint8) {
		n.Feed(0, worker.Input{Kind: worker.InHistoryCommand, Realm: "r", History: h, Level: level})
		c.Settle()
	}
	entry := func() *topics.Entry { return n.Realms.Get("r").Cell.Load().Broker.Get(topics.Key{Topic: "t"}) }
	kept := func() int { return len(history.ParseEvents(n.Workers[0].AppendHistory(nil, "r", h))) }
	sendCommand(broker.HistoryStart)
	sendCommand(broker.HistoryStart)
	if entry() == nil {
		t.Fatal("the history has no subscription")
	}
	publish := func(i int) { c.SendAndSettle(a, fmt.Sprintf(`[16,%d,{"acknowledge":true},"t",[1.5]]`, i)) }
	publish(1)
	c.SendAndSettle(b, `[32,1,{},"t"]`)
	publish(2)
	c.SendAndSettle(b, fmt.Sprintf(`[34,2,%d]`, entry().ID))
	publish(3)
	if entry() == nil || kept() != 3 {
		t.Fatalf("%d events are kept", kept())
	}
	sendCommand(broker.HistoryStop)
	publish(4)
	if entry() != nil || kept() != 3 {
		t.Errorf("the history is still subscribed, or has %d events instead of 3", kept())
	}
	sendCommand(broker.HistoryStart)
	publish(5)
	if kept() != 4 {
		t.Errorf("%d events are kept", kept())
	}
	sendCommand(broker.HistoryDrop)
	if entry() != nil || kept() != 0 || n.Workers[0].RecordingHistories() != 0 {
		t.Error("the dropped history still exists")
	}
	n.Feed(0, worker.Input{Kind: worker.InHistoryCommand, Realm: "r", History: h, Level: broker.HistoryStart})
	sendCommand(broker.HistoryDrop) // before the tables have responded
	if entry() != nil || n.Workers[0].RecordingHistories() != 0 {
		t.Error("the dropped history's subscription has returned")
	}
	c.DisconnectAll()
	c.ExpectNoStateLeft()
}
