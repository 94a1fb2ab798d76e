package integration

import (
	"bytes"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

func TestReadFetchesEachEventFromOneReplica(t *testing.T) {
	const text = "an event that is easy to find"
	w := newWorld(t, five, 0, "a", "b", "c", "d", "e", "f")
	_, others := w.roles()
	w.join(others[0], 0, tenant).publish(room, text, dict{})
	c := w.join(others[1], 0, tenant).subscribe(room, dict{})
	w.Advance(time.Second)

	// Each packet stays in flight for exactly one step.
	w.Latency = time.Millisecond
	request := c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription})
	w.Run()
	copies := 0
	for range 20 {
		for _, packet := range w.InFlight {
			copies += bytes.Count(packet.Bytes, []byte(text))
		}
		w.Advance(w.Latency)
	}

	m := c.await(request)
	expect(t, m.texts()[len(m.texts())-1:], text)
	expectDetails(t, m, `{}`)
	if copies != 1 {
		t.Errorf("the links carried the event %d times, want once", copies)
	}
}
