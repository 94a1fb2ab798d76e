package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// frozenLeader suspends the leader, or the first node of a system without one, and times new
// subscriptions on the next node.
func frozenLeader(ctx context.Context, l *lab) error {
	if l.cell.Nodes < 2 {
		return errors.New("the scenario needs at least two nodes")
	}
	if err := l.pauseUntil(ctx, faultLeadIn+time.Duration(l.newRand(0).Int64N(int64(sidesJitter)))); err != nil {
		return err
	}
	leader := l.leader(ctx)
	if leader < 0 && l.system.Settled != "" {
		return errors.New("the cluster has no leader before the fault")
	}
	frozen := max(leader, 0)
	if err := l.cluster.Pause(frozen); err != nil {
		return err
	}
	l.began = time.Now()
	s := &sidesRun{lab: l, layout: layout{sides: [2][]int{{(frozen + 1) % l.cell.Nodes}}}}
	kinds := []string{subscribeRequest, keepRequest}
	l.every(ctx, 0, requestEvery, l.cell.For, func(tick int) {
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
