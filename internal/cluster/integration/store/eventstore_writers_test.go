package integration

import (
	"fmt"
	"testing"

	"kleeblatt/internal/wamp/codec"
)

func TestRetriesOfAThousandWritersArriveOnce(t *testing.T) {
	const writers = 1000
	w := newResumeWorld(t, 1, "a", "b")
	publishAll := func(node string, number, firstValue int) {
		p := w.session(node, 0)
		for i := range writers {
			once := codec.DictEntry{Key: "x_once", Value: []any{fmt.Sprint(onceSequenceName, i), number}}
			p.emit("room", firstValue+i, 0, once)
		}
		p.await(p.request)
	}
	page := w.subscriber("a", "room")
	publishAll("a", 1, 0)

	w.add("c") // it has not seen the first attempts
	page.connect("c")
	page.connect("c")
	publishAll("b", 1, 0)
	publishAll("b", 2, writers)

	page.has(count(0, 2*writers-1))
}
