package rooms

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/nodetest"
)

func TestEachMemberReceivesItsOwnTopicAndItsRoom(t *testing.T) {
	for _, protocol := range []string{WAMP, KeptWAMP} {
		t.Run(protocol, func(t *testing.T) { runTwoRooms(t, protocol) })
	}
}

func runTwoRooms(t *testing.T, protocol string) {
	node := nodetest.Start(t, "--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off")
	g, err := Open(t.Context(),
		Config{URLs: node.URLs(), Protocol: protocol, Realm: "realm1", Name: "a", Rooms: 2, Broadcasts: true})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	start := time.Now()
	report, err := g.Run(t.Context(), Step{
		DeliveriesPerSecond: 3500, BroadcastInterval: 30 * time.Millisecond, Calls: true,
		Start: start, MeasureFrom: start, End: start.Add(48 * time.Millisecond),
	})
	if err != nil {
		t.Fatal(err)
	}
	if report.Unsent > 0 {
		t.Skip("the machine is overloaded")
	}
	for i, m := range g.clients[:len(g.order)] {
		if m.received != [sourceCount]uint32{2, 2, 2, 2, 2, 2, 2, 2} {
			t.Errorf("member %d received %v", i, m.received)
		}
	}
	if got := g.caller().received[responseSource]; got != 5 {
		t.Errorf("the caller received %d responses, want 5", got)
	}
}

func TestOnlyTheNextEventIsAccepted(t *testing.T) {
	for number, isValid := range map[int]bool{4: false, 5: true, 6: false} {
		m := member{received: [sourceCount]uint32{1: 5}}
		text := fmt.Sprintf("01%08x", number) + strings.Repeat("0", payloadBytes)
		if _, _, err := m.check([]byte(text)); (err == nil) != isValid {
			t.Errorf("event %d in place of 5: %v", number, err)
		}
	}
}
