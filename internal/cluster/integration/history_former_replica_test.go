package integration

import "testing"

// A node keeps every history until it has met its peers. It then holds on to the events for a
// minute, without recording further ones.
func TestFormerReplicaReturnsNoOutdatedEvents(t *testing.T) {
	t.Parallel()
	for _, order := range [][]string{{"a", "b", "c"}, {"b", "c", "a"}, {"c", "a", "b"}} {
		w := newDurableWorld(t, order[0])
		w.publish(order[0], "realm1", "", "log", "1", "2", "3")
		w.start(order[1:]...)
		w.publish(order[0], "realm1", "", "log", "4", "5", "6", "7")
		w.expectHistory("log", "5 6 7")
	}
}
