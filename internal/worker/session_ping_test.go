package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// joinAsAgent opens a session on connection 1.
func joinAsAgent(b *routertest.Bench, agent string) {
	b.Step(worker.Input{Kind: worker.InOpened, Conn: 1, Serializer: wamp.JSON})
	b.FeedMessage(1, fmt.Appendf(nil, `[1,"r",{"agent":%q,"roles":{"subscriber":{}}}]`, agent))
}

func TestClientWithTheNameOfItsProgramCanPing(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.Step(worker.Input{Kind: worker.InOpened, Conn: 1, Serializer: wamp.JSON})
	b.FeedMessage(1, []byte(`[1,"r",{"agent":"orders",`+
		`"roles":{"subscriber":{"features":{"x_stored_value":true,"x_limit_changes":true}}}}]`))

	effects := b.FeedMessage(1, []byte(`[34,7,2]`))
	if effects[0].Kind != session.FxSetHeartbeats {
		t.Errorf("the ping gave the effects %+v, want the start of heartbeats", effects)
	}
}

func TestPingStartsAndStopsHeartbeats(t *testing.T) {
	b := routertest.NewBench(t, 1)
	joinAsAgent(b, "kleeblatt-python")
	for message, wantN := range map[string]int64{`[34,7,2]`: 1, `[34,7,1]`: 0} {
		effects := b.FeedMessage(1, []byte(message))
		if effects[0].Kind != session.FxSetHeartbeats || effects[0].N != wantN || string(effects[1].Bytes) != `[35,7]` {
			t.Errorf("the ping %s gave the effects %+v, want heartbeats set to %d and the response [35,7]",
				message, effects, wantN)
		}
	}

	// The next session gets the same slot.
	b.Step(worker.Input{Kind: worker.InClosed, Conn: 1})
	joinAsAgent(b, "another library")
	effects := b.FeedMessage(1, []byte(`[34,7,2]`))
	if !strings.Contains(string(effects[0].Bytes), wamp.ErrNoSuchSubscription) {
		t.Errorf("another library: %+v", effects)
	}
}
