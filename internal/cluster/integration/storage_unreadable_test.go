package integration

import (
	"errors"
	"testing"
	"time"

	"kleeblatt/internal/store/durable"
)

func TestUnreadableStoresWaitForAReadyPeer(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.retain("a", "t.1", "stored")
	w.Advance(3 * time.Second)
	w.crash()

	for _, name := range []string{"a", "b"} {
		w.disks[name].Err = durable.ErrStorageUnreadable
		w.start(name)
		w.Advance(30 * time.Second)
	}
	for _, name := range w.names() {
		if w.node(name).Sample().Readiness.Ready {
			t.Errorf("%s is ready although no node has read its store", name)
		}
		if _, err := w.node(name).Cluster().Backup(); !errors.Is(err, durable.ErrStorageUnreadable) {
			t.Errorf("the backup of %s returns %v, want the store's error", name, err)
		}
	}

	w.start("c")
	for _, name := range w.names() {
		if r := w.node(name).Sample().Readiness; !r.Ready {
			t.Errorf("%s is not ready beside a ready peer: %s", name, r.Reason)
		}
	}
	w.expect("stored")
}
