package node

import (
	"os"
	"path/filepath"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func TestNextRunLoadsKeptList(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change     func(path string) error
		realm      string
		wantTopics int
	}{
		"intact":        {func(string) error { return nil }, "realm1", 1},
		"removed realm": {func(string) error { return nil }, "other", 0},
		"missing":       {os.Remove, "realm1", 0},
		"empty":         {func(path string) error { return os.Truncate(path, 0) }, "realm1", 0},
		"truncated":     {func(path string) error { return os.Truncate(path, 25) }, "realm1", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data := t.TempDir()
			n := run(t, embedderSettings{}, "--name", "n1", "--data", data)
			settle(t, n)
			c := join(t, n)
			c.sendMessage(wamp.Subscribe, c.next(), codec.Dict{{Key: "x_keep", Value: true}}, "t.news")
			c.expect(wamp.Subscribed)
			c.conn.Close()

			n.Close()
			if err := test.change(filepath.Join(data, "kept")); err != nil {
				t.Fatalf("change the saved list: %v", err)
			}
			n = run(t, embedderSettings{}, "--name", "n1", "--data", data, "--realm", test.realm)
			settle(t, n)

			var topics int
			n.clusterExecutor.runAndWait(func() { topics = n.cluster.KeptTopicsToSave().Len() })
			if topics != test.wantTopics {
				t.Errorf("the next run keeps %d topics, want %d", topics, test.wantTopics)
			}
		})
	}
}
