package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

var volatileOption = codec.DictEntry{Key: wamp.OptionVolatile, Value: true}

func TestVolatileEventsAreOnlyDeliveredLive(t *testing.T) {
	w := newResumeWorld(t, 2, "a", "b", "c")
	page := w.subscriber("b", "room")
	p := w.session("a", 0)
	p.publish("room", 1)
	p.await(p.emit("room", 2, 0, volatileOption))
	page.close()

	p.publish("room", 3)
	for range 20 { // twice the size of the replay buffer
		p.await(p.emit("room", 0, 100<<10, volatileOption))
	}
	page.connect("c")
	p.await(p.emit("room", 4, 0, volatileOption))

	page.has("1 2 3 4")
}

func TestVolatileEventThatIsTooLargeCausesNoNotice(t *testing.T) {
	w := newResumeWorld(t, 1, "a", "b")
	p := w.session("a", 0)
	w.maxMessage = 4 << 10
	page := w.subscriber("b", "room")

	p.await(p.emit("room", 1, 8<<10, volatileOption))
	p.publish("room", 2)
	w.Advance(time.Second)

	page.has("2")
}

func TestRetainedAndOnceEventsAreNeverVolatile(t *testing.T) {
	w := newResumeWorld(t, 1, "a", "b")
	page := w.subscriber("b", "room")
	page.close()

	p := w.session("a", 0)
	p.await(p.emit("room", 1, 0, volatileOption, codec.DictEntry{Key: "retain", Value: true}))
	p.await(p.emit("room", 2, 0, volatileOption, codec.DictEntry{Key: "x_once", Value: []any{onceSequenceName, 1}}))
	page.connect("b")

	page.has("1 2")
}

func TestSeenVolatileEventsDoNotEnlargePositions(t *testing.T) {
	w := newResumeWorld(t, 1, "a", "b")
	page := w.subscriber("b", "room")
	p := w.session("a", 0)
	before := len(page.position.(string))
	for n := range 100 {
		p.await(p.emit("room", n, 0, volatileOption))
	}

	page.connect("a")

	page.has(count(0, 99))
	if got := len(page.position.(string)); got > before+100 {
		t.Errorf("the position has grown from %d to %d bytes, want less than a byte per event", before, got)
	}
}
