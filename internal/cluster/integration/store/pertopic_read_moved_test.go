package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

// The requests of a read reach the replicas after these have handed the topic to nodes that the
// read has not asked.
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

// The replicas are leaving, and only the reader does not know it, so no node comes or goes. The
// source hands its event to their successors after these have responded, and before it responds
// itself.
func TestReadFollowsAnEventThatMovesBetweenKnownNodes(t *testing.T) {
	for i := range 4 { // the topic moves only if neither the source nor the reader is a successor
		for j := range i {
			w := newWorld(t, five, 0, "a", "b", "c", "d", "e", "f")
			replicas, others := w.roles()
			source := others[i]
			reader := others[j]
			p := w.join(source, 0, tenant)
			c := w.join(reader, 0, tenant).subscribe(room, dict{})
			for _, n := range replicas {
				w.Hold(n.Name(), reader.Name())
				n.Leave(0)
			}
			w.Advance(50 * time.Millisecond)

			for _, n := range others {
				w.Hold(source.Name(), n.Name())
			}
			p.send(wamp.Publish, dict{}, room, []string{"1"})
			w.Advance(10 * time.Millisecond)
			w.Hold(reader.Name(), source.Name())
			request := c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription})
			w.Advance(10 * time.Millisecond)

			for _, n := range others {
				w.Release(source.Name(), n.Name())
			}
			w.Advance(50 * time.Millisecond)
			w.Release(reader.Name(), source.Name())
			for _, n := range replicas {
				w.Release(n.Name(), reader.Name())
			}

			m := c.await(request)
			expect(t, m.texts(), "0", "1")
			expectDetails(t, m, `{}`)
		}
	}
}
