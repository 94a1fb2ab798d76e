package app

import (
	"context"
	"fmt"

	"kleeblatt/internal/testing/task"
)

const (
	pagesPerViewer   = 2
	viewersPerWriter = 2
	// crowdConcurrency is the number of the large room's messages that are in flight.
	crowdConcurrency = 20
)

// largeRoom has a history, but no member list.
var largeRoom = topic{liveKind, "show"}

func viewer(i int) user { return user{fmt.Sprint("v", i), []topic{largeRoom}} }

func (g *Generator) joinCrowd(ctx context.Context) (int, error) {
	for i := range g.viewers {
		g.addSubscriber(viewer(i))
	}
	return connect(g.viewers, func(i int) (member, error) { return g.server.watchRoom(ctx, g.node(i), viewer(i)) })
}

// chatInCrowd sends one message from each writer.
func (g *Generator) chatInCrowd(ctx context.Context) (int, error) {
	writers := len(g.viewers) / viewersPerWriter
	return writers, task.Parallel(writers, crowdConcurrency, func(i int) error {
		return g.viewers[i].send(ctx, g.newEvent(largeRoom))
	})
}
