package scenario

import (
	"context"
	"fmt"
	"time"
)

// frozenLeader suspends the leader, or the first node of a system without one, and times new
// subscriptions on another node.
func frozenLeader(ctx context.Context, l *lab) error {
	if err := l.pauseUntil(ctx, l.faultJitter()); err != nil {
		return err
	}
	r, err := l.roles(ctx)
	if err != nil {
		return err
	}

	frozen := r.leader
	if err := l.cluster.Pause(frozen); err != nil {
		return err
	}
	l.began = time.Now()
	s := &sidesRun{lab: l, layout: layout{sides: [2][]int{r.followers()}}}
	kinds := []string{subscribeRequest, keepRequest}
	l.every(ctx, 0, requestEvery, l.cell.Duration, func(tick int) {
		for i, kind := range kinds {
			l.spawn(func() { s.request(ctx, 0, kind, fmt.Sprintf("scenario.frozen.%d.%d", i, tick)) })
		}
	})
	l.wg.Wait()
	var figures figureRows
	for _, kind := range kinds {
		requestFigures(&figures, kind, s.log.sinceCut(0, kind))
	}
	for _, row := range figures {
		l.raw.Add(row)
	}
	return l.cluster.Resume(frozen)
}
