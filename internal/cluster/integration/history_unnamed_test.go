package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
)

// newUnnamedWorld returns a cluster whose nodes have a data directory but no configured name, like
// containers of the image. Each room has one event.
func newUnnamedWorld(t *testing.T, names ...string) *durableWorld {
	w := newDurableWorld(t)
	w.change = func(c *simnode.Config) {
		c.Config = func(c *config.Config) {
			c.NameSaid = false
			c.Data = "data"
		}
	}
	w.start(names...)

	for i := range rooms {
		w.publish(names[0], "realm1", "", fmt.Sprint("room.", i), "1")
	}
	w.Advance(time.Second)
	return w
}

func (w *durableWorld) expectCompleteRooms(node string) {
	w.T.Helper()
	for i := range rooms {
		w.expectCompleteRead(node, fmt.Sprint("room.", i), "1")
	}
}

func (w *durableWorld) expectNotice(node string) {
	w.T.Helper()
	w.Advance(time.Hour)
	if got := w.readHistory(node, "room.0", ""); !strings.Contains(got, `"complete":false`) {
		w.T.Errorf("the history on %s is %s, want a notice", node, got)
	}
}

func TestDiskOfAnUnnamedNode(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint("is given up after the repair among ", len(names)), func(t *testing.T) {
			w := newUnnamedWorld(t, names...)
			for _, name := range names {
				w.crash(name)
				w.start("new-" + name)

				w.expectCompleteRooms("new-" + name)
			}
		})
	}

	t.Run("is awaited after two crashes", func(t *testing.T) {
		w := newUnnamedWorld(t, "a", "b", "c")
		w.crash("b", "c")
		w.expectNotice("a")

		w.start("b")
		w.expectCompleteRooms("a")
	})

	t.Run("is awaited if its peer returns with an empty disk", func(t *testing.T) {
		w := newUnnamedWorld(t, "a", "b", "c")
		w.crash("b", "c")
		delete(w.disks, "b")
		w.start("b")
		w.expectNotice("a")
	})

	t.Run("is awaited after a stop of all nodes", func(t *testing.T) {
		w := newUnnamedWorld(t, "a", "b", "c")
		w.stop("a", "b", "c")
		w.start("a", "b")
		w.expectNotice("a")
	})
}
