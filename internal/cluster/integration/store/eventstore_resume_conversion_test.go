package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// A client may lose its connection after any message. The first position that has passed a dropped
// event must therefore include the notice, even if the position was created while the event's
// payload was being converted.
func TestLargeEventDroppedAfterItsConversion(t *testing.T) {
	t.Parallel()
	const maxMessage = 300 << 10
	tooLarge := `"` + strings.Repeat("x", maxMessage) + `"`
	for name, test := range map[string]struct {
		topic     string
		events    int
		others    int      // further kept subscriptions
		goodbye   bool     // the subscriber leaves during the conversion
		positions []string // the gaps in each
	}{
		"one event":          {topic: "t", events: 1, positions: []string{"dropped t"}},
		"two events":         {topic: "t", events: 2, positions: []string{"dropped t", "dropped t"}},
		"the session ends":   {topic: "t", events: 1, goodbye: true, positions: []string{"dropped t"}},
		"no position is due": {topic: "t", events: 1, others: 2000, positions: []string{"dropped t"}},
		"not kept":           {topic: "plain", events: 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := subscriberWithLimit(t, maxMessage, test.others)
			var positions []string
			onEvent := c.onEvent
			c.onEvent = func(subscription, publication uint64, args []any) {
				c.gaps = nil
				onEvent(subscription, publication, args)
				positions = append(positions, strings.Join(c.gaps, ", "))
			}
			c.receiveJSON(test.topic, slices.Repeat([]string{tooLarge}, test.events)...)
			if test.goodbye {
				_, goodbye := codec.AppendPayload(nil, simtest.Serializer,
					[]any{uint64(wamp.Goodbye), codec.Dict{}, "wamp.close.normal"}, nil)
				c.Loop.Handler.Received(c.Conn, goodbye.Raw)
			}
			c.w.Run()
			c.w.Advance(time.Second)
			if !slices.Equal(positions, test.positions) {
				t.Errorf("the positions have the gaps %q, want %q", positions, test.positions)
			}
		})
	}

	t.Run("the notice does not fit", func(t *testing.T) {
		// the rest of a position's EVENT is smaller than envelope, unless it has a notice
		const others, envelope = 20, 50
		c := subscriberWithLimit(t, len(subscriberWithLimit(t, maxMessage, others).position.(string))+envelope, others)
		c.receiveJSON("t", tooLarge)
		c.w.Run()
		c.w.Advance(time.Second)
		if last := c.messages[len(c.messages)-1]; last[0] != uint64(wamp.Abort) {
			t.Errorf("the last message is %v", last)
		}
		c.w.maxMessage = maxMessage
		c.connect("a")
		c.has("", "dropped t")
	})
}

// subscriberWithLimit keeps the topic t and a number of others, and has an ordinary subscription to
// the topic plain.
func subscriberWithLimit(t *testing.T, maxMessage, others int) *subscriber {
	w := newResumeWorld(t, 1, "a")
	w.maxMessage = maxMessage
	topics := []string{"t"}
	for i := range others {
		topics = append(topics, fmt.Sprint("t", i))
	}
	c := w.subscriber("a", topics...)
	c.subscribe("plain", false)
	w.Advance(time.Second)
	return c
}

// receiveJSON lets a JSON session on the subscriber's loop publish. The conversions complete when
// the world runs again.
func (s *subscriber) receiveJSON(topic string, values ...string) {
	publisher := s.Loop.Connect(wamp.JSON, 1<<24)
	toSessions := s.Loop.OnSend
	s.Loop.OnSend = func(to transport.ConnID, body []byte) {
		if to != publisher.Conn {
			toSessions(to, body)
		}
	}
	publisher.Send(codec.AppendHello(nil, wamp.JSON, "realm1", &codec.HelloDetails{Roles: simtest.Roles}))
	for i, v := range values {
		s.Loop.Handler.Received(publisher.Conn, fmt.Appendf(nil, `[16,%d,{},%q,[%s]]`, i+1, topic, v))
	}
	s.Loop.Due = true
}
