package integration

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/route"
)

// One node stays while its peers are replaced under new names, and clients write and clear rooms in
// short-lived realms. Only the records that recognize x_once retries outlast max_age and a scan.
func TestNothingRemainsOfExpiredTopics(t *testing.T) {
	const maxAge = 90 * time.Second
	for _, usesOnce := range []bool{false, true} {
		w := newDurableWorld(t, route.TopicLimits{Events: 3, MaxAge: maxAge}, "a", "b", "c")
		for i := range 12 {
			realm := fmt.Sprint("tenant.", i)
			c := w.join(w.live[i%3], 0, realm)
			for n := 1; n <= 10; n++ {
				options := dict{}
				if usesOnce {
					options["x_once"] = []any{realm, n}
				}
				c.publish(fmt.Sprint("app.room.", n%2), "text", options)
			}
			c.Disconnect()
			if err := w.clear(w.live[0], realm, room); err != nil {
				t.Fatal(err)
			}

			if old := w.live[1]; i%4 == 0 {
				w.kill(old)
				w.declareDead(old)
				w.forget(w.live[0], old.Name())
			} else {
				w.stop(old)
				w.declareDead(old)
			}
			w.start(fmt.Sprint("new", i))
			w.Advance(3 * time.Second)
		}

		w.Advance(maxAge + time.Minute)
		if hasTopics := len(w.holders()) > 0; hasTopics != usesOnce {
			t.Errorf("with x_once %t, %d nodes have topics after max_age", usesOnce, len(w.holders()))
		}
		w.Advance(11 * time.Minute)
		for _, n := range w.holders() {
			t.Errorf("with x_once %t, %s has %d topics in the end", usesOnce, n.Name(), stats(n).Topics)
		}
	}
}
