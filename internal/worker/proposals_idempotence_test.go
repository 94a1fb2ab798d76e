package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

// Sessions on two nodes subscribe, unsubscribe, register and unregister at random, often
// redundantly. A repeated SUBSCRIBE returns the same id, and a repeated UNSUBSCRIBE or UNREGISTER
// is refused without effect. A model predicts the receivers of each event.
func TestI1_RepeatedRequestsAreIdempotent(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		c := routertest.New(t, 2, 2, 0, session.Limits{})
		subject := []*routertest.Client{
			c.Join("a", 0, 0, wamp.JSON), c.Join("b", 0, 1, wamp.JSON), c.Join("c", 1, 0, wamp.JSON),
		}
		speaker := c.Join("speaker", 1, 1, wamp.JSON)
		request := 0
		ask := func(x *routertest.Client, format string, args ...any) (answer string) {
			request++
			x.Received = nil
			c.SendAndSettle(x, fmt.Sprintf(format, append([]any{request}, args...)...))
			if len(x.Received) != 1 {
				rt.Fatalf("%s gets %q", x.Name, x.Received)
			}
			return x.Received[0]
		}
		refused := func(answer, uri string) {
			if !strings.HasPrefix(answer, "[8,") || !strings.Contains(answer, uri) {
				rt.Fatalf("%s, not %s", answer, uri)
			}
		}
		idOf := func(answer string, kind wamp.MessageType) (id uint64) {
			var typ, n int
			if _, err := fmt.Sscanf(answer, "[%d,%d,%d]", &typ, &n, &id); err != nil || typ != int(kind) {
				rt.Fatalf("%s, not %v", answer, kind)
			}
			return id
		}
		var ids [3][2]uint64  // subscription ids by session and topic, which never change
		var holds [3][2]bool  // now
		var owner = -1        // of the procedure
		var registered uint64 // its last id
		for range rapid.IntRange(1, 25).Draw(rt, "steps") {
			i := rapid.IntRange(0, 2).Draw(rt, "who")
			topic := rapid.IntRange(0, 1).Draw(rt, "topic")
			x := subject[i]
			id := &ids[i][topic]
			switch rapid.IntRange(0, 4).Draw(rt, "what") {
			case 0, 1:
				got := idOf(ask(x, `[32,%d,{},"i1.%d"]`, topic), wamp.Subscribed)
				if holds[i][topic] && got != *id {
					rt.Fatalf("%s has subscribed as %d and as %d", x.Name, *id, got)
				}
				*id, holds[i][topic] = got, true
			case 2:
				if answer := ask(x, `[34,%d,%d]`, max(*id, 1)); holds[i][topic] {
					holds[i][topic] = false
				} else {
					refused(answer, wamp.ErrNoSuchSubscription)
				}
			case 3:
				if answer := ask(x, `[64,%d,{},"i1"]`); owner < 0 {
					owner, registered = i, idOf(answer, wamp.Registered)
				} else {
					refused(answer, wamp.ErrProcedureAlreadyExists)
				}
			case 4:
				if answer := ask(x, `[66,%d,%d]`, max(registered, 1)); owner == i {
					owner = -1
				} else {
					refused(answer, wamp.ErrNoSuchRegistration)
				}
			}
			for topic := range 2 {
				for _, x := range subject {
					x.Received = nil
				}
				ask(speaker, `[16,%d,{"acknowledge":true},"i1.%d"]`, topic)
				for i, x := range subject {
					if got := len(x.Received); got > 1 || (got == 1) != holds[i][topic] {
						rt.Fatalf("%s gets %q of topic %d, subscribed: %v", x.Name, x.Received, topic, holds[i][topic])
					}
				}
			}
		}
	})
}
