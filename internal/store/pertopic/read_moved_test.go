package pertopic_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// The requests of a read reach the replicas after these have handed the topic to nodes that the read has not asked.
func TestReadFollowsALogThatMovesToNewNodes(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := w.roles()
	reader := others[0]
	c := w.join(reader, 0, tenant).subscribe(room, dict{})
	for _, n := range replicas {
		w.Hold(reader.Name(), n.Name())
	}
	request := c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription})
	w.Advance(10 * time.Millisecond)
	for i := range 10 { // enough to displace both replicas
		w.boot(fmt.Sprint("new", i))
	}
	w.until("the topic has moved", func() bool { return stats(replicas[0]).Topics+stats(replicas[1]).Topics == 0 })
	for _, n := range replicas {
		w.Release(reader.Name(), n.Name())
	}
	m := c.await(request)
	expect(t, m.texts(), "0")
	expectDetails(t, m, `{}`)
}
