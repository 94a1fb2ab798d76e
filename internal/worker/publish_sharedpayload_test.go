package worker_test

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
)

const matchingPatterns = 40

func prefixSubscriptions() (requests []string) {
	for i := range matchingPatterns {
		requests = append(requests, fmt.Sprintf(`[32,%d,{"match":"prefix"},%q]`, i+1, strings.Repeat("t", i+1)))
	}
	return requests
}

func TestLargeEventReachesEachOfManyPatterns(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	topic := strings.Repeat("t", matchingPatterns)
	// The larger payload is converted outside the loop for the other serializers.
	for _, size := range []int{100 << 10, 300 << 10} {
		c := routertest.New(t, 1, 1, 0, session.Limits{})
		var subscribers []*routertest.Client
		for _, s := range routertest.AllSerializers {
			subscriber := c.Join(s.String(), 0, 0, s)
			c.SendAndSettle(subscriber, prefixSubscriptions()...)
			subscriber.Received = nil
			subscribers = append(subscribers, subscriber)
		}
		// The second event waits for the conversion of the first, also where it needs none itself.
		publishers := []*routertest.Client{c.Join("first", 0, 0, wamp.JSON), c.Join("second", 0, 0, wamp.MsgPack)}
		payloads := []string{strings.Repeat("a", size), strings.Repeat("b", size)}
		for i, p := range payloads {
			publishers[i].Send(fmt.Sprintf(`[16,1,{"disclose_me":true},%q,[%q],{"k":1}]`, topic, p))
		}
		c.Settle()
		for _, subscriber := range subscribers {
			distinct := map[string]bool{}
			for i, event := range subscriber.Received {
				head, complete := strings.CutSuffix(event, `},["`+payloads[i/matchingPatterns]+`"],{"k":1}]`)
				if !complete || !strings.Contains(head, `"topic":"`+topic+`"`) {
					t.Fatalf("%s: event %d is %.200s", subscriber.Name, i, event)
				}
				distinct[head] = true
			}
			if len(distinct) != len(payloads)*matchingPatterns {
				t.Errorf("%s got %d different events of %d bytes", subscriber.Name, len(distinct), size)
			}
		}
	}
}

func TestLargeEventIsNotCopiedForEachPattern(t *testing.T) {
	const size = 1 << 20
	b := routertest.NewBench(t, 1)
	publisher, _ := b.Join(wamp.JSON)
	b.Join(wamp.JSON, prefixSubscriptions()...)
	msg := fmt.Appendf(nil, `[16,1,{},%q,[%q]]`, strings.Repeat("t", matchingPatterns), strings.Repeat("x", size))
	var events, bytes int
	for _, e := range b.FeedMessage(publisher, msg) {
		if e.Kind == session.FxFanout {
			events++
			bytes += len(e.Bytes)
		}
	}
	if events != matchingPatterns || bytes > 4*size {
		t.Errorf("%d events take %d bytes", events, bytes)
	}
}
