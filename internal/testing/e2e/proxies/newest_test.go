//go:build unix

package proxies

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

const priceRows = 100

// screen shows prices. It responds to a ping when it reads it, as a browser does, so the pace of
// its reads stands for the line between the proxy and the client.
type screen struct {
	*e2e.RawPeer
	isSubscribed bool
	roundOfRow   [priceRows]int
}

func openScreen(t *testing.T, address, name string, sendsPongs bool) *screen {
	s := &screen{RawPeer: e2e.JoinRaw(t, address, e2e.Protocol{WebSocket: true, Serializer: wamp.JSON}, 0)}
	s.Name = name
	s.SendsPongs = sendsPongs

	// SUBSCRIBED stays unread, so the ping in front of it takes as long as all later ones.
	s.Send([]byte(`[32,1,{"match":"prefix","x_newest":10},"price."]`))
	if _, err := s.In.Peek(10); err != nil {
		t.Fatalf("%s gets no response to its SUBSCRIBE: %v", name, err)
	}
	return s
}

// read reads n events, and returns how many values the node has skipped.
func (s *screen) read(n int) (skipped int) {
	s.T.Helper()
	s.Conn.SetDeadline(time.Now().Add(e2e.Patience))
	if !s.isSubscribed {
		s.Expect(wamp.Subscribed)
		s.isSubscribed = true
	}

	for range n {
		var args []struct{ Row, Round int }
		if err := json.Unmarshal(s.Expect(wamp.Event).Payload.Raw, &args); err != nil {
			s.T.Fatalf("%s cannot read a price: %v", s.Name, err)
		}

		skipped += args[0].Round - s.roundOfRow[args[0].Row] - 1
		s.roundOfRow[args[0].Row] = args[0].Round
	}
	return skipped
}

func (s *screen) oldestRound() int { return slices.Min(s.roundOfRow[:]) }

// The buffers of nginx and the kernel hide a thin line from the node's outbox.
func TestNewestBehindNginx(t *testing.T) {
	t.Parallel()
	const (
		rounds        = 100
		roundInterval = 100 * time.Millisecond
		// The thin line carries a third of the feed. Unless the node skips values, its screen ends
		// 67 rounds behind.
		thinEventsPerRound = priceRows / 3
		maxRoundsBehind    = 25
	)

	c := e2e.StartCluster(t, 1)
	address := nginx(t, c.Nodes).address
	feed := e2e.JoinRealm(t, c.Nodes[0], "realm1")
	thin := openScreen(t, address, "the screen on a thin line", true)
	wide := []struct {
		*screen
		delayInRounds int
	}{
		{openScreen(t, address, "the screen on a fast line", true), 1},
		{openScreen(t, address, "the distant screen", true), 8},
		{openScreen(t, address, "the screen without pongs", false), 15},
	}

	ticker := time.NewTicker(roundInterval)
	defer ticker.Stop()
	for round := 1; round <= rounds; round++ {
		<-ticker.C
		for row := range priceRows {
			feed.Send(fmt.Appendf(nil, `[16,1,{},"price.p%d",[{"row":%d,"round":%d,"text":%q}]]`,
				row, row, round, strings.Repeat("x", 60)))
		}
		feed.Conn.SetDeadline(time.Now().Add(e2e.Patience))
		feed.Must(`[16,%d,{"acknowledge":true},"done"]`)

		thin.read(thinEventsPerRound)
		for _, s := range wide {
			if round > s.delayInRounds && s.read(priceRows) != 0 {
				t.Fatalf("the node has skipped values for %s by round %d", s.Name, round)
			}
		}
	}

	if behind := rounds - thin.oldestRound(); behind > maxRoundsBehind {
		t.Errorf("%s is %d rounds behind, want at most %d", thin.Name, behind, maxRoundsBehind)
	}
	for thin.oldestRound() < rounds { // every row ends with its last price
		thin.read(1)
	}
}
