//go:build unix

package storage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

// TestContainersWithoutVolumesAreReplaced runs nodes as the image does without a name or a volume.
// Each is killed, and its successor gets its address. The operator only runs kleeblatt wait.
func TestContainersWithoutVolumesAreReplaced(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 3, "--history", "realm1,room.,match=prefix,per_topic=5")
	create := func(p *e2e.Node) {
		p.Run(slices.Concat([]string{
			e2e.Built(t, e2e.Build), "serve", "--data", t.TempDir(), "--listen", p.WS(), "--gossip", p.Gossip,
			"--admin", p.Admin, "--join", p.Seeds[0], "--join", p.Seeds[1], "--join", p.Seeds[2],
		}, p.Flags))
	}
	for _, p := range c.Nodes {
		create(p)
	}
	c.AwaitMesh()

	const rooms = 24
	publisher := e2e.DialApplication(t, nil, c.Nodes[0].WS())
	for room := range rooms {
		err := publisher.Publish(t.Context(), fmt.Sprint("room.", room), &client.PublishOptions{Once: true}, room)
		if err != nil {
			t.Fatal(err)
		}
	}
	publisher.Close()

	for _, p := range c.Nodes {
		p.AwaitSafeToStop(time.Minute)
		p.Kill()
		create(p)
		p.AwaitSafeToStop(time.Minute)
	}

	reader := e2e.DialApplication(t, nil, c.Nodes[0].WS())
	for room := range rooms {
		var got []int
		e2e.Eventually(t, "a read without a notice", func() bool {
			numbers, notices, err := readNumbers(t.Context(), reader, fmt.Sprint("room.", room))
			got = numbers
			return err == nil && len(notices) == 0
		})
		if !slices.Equal(got, []int{room}) {
			t.Errorf("room %d has the events %v after the replacements, want its one event", room, got)
		}
	}
}
