package app

import (
	"context"
	"time"

	"kleeblatt/internal/testing/task"
)

// Traffic counts both directions. Bytes omits the TCP and IP headers.
type Traffic struct{ Bytes, Packets int64 }

// openIdlePages loads the pages at even intervals. Real pages do not arrive together, and a server
// would save wakeups if their timers did.
func (g *Generator) openIdlePages(ctx context.Context) (int, error) {
	start := time.Now()
	spacing := g.cfg.ArrivalTime / time.Duration(len(g.pages))

	n, err := connect(g.pages, func(i int) (page, error) {
		if err := task.Pause(ctx, time.Duration(i)*spacing-time.Since(start)); err != nil {
			return nil, err
		}

		p, err := g.server.loadPage(ctx, g.node(i), pageUser(i))
		if err == nil {
			go p.keepAlive()
		}
		return p, err
	})
	if err != nil {
		return 0, err
	}
	return n, task.Pause(ctx, g.cfg.SettleTime)
}

// stayIdle counts the traffic of the pages during the idle time.
func (g *Generator) stayIdle(ctx context.Context) (int, error) {
	before, err := g.totalTraffic()
	if err != nil {
		return 0, err
	}
	if err := task.Pause(ctx, g.cfg.IdleTime); err != nil {
		return 0, err
	}

	after, err := g.totalTraffic()
	g.idleTraffic = Traffic{Bytes: after.Bytes - before.Bytes, Packets: after.Packets - before.Packets}
	return len(g.pages), err
}

func (g *Generator) totalTraffic() (total Traffic, err error) {
	for _, p := range g.pages {
		t, err := p.traffic()
		if err != nil {
			return total, err
		}
		total.Bytes += t.Bytes
		total.Packets += t.Packets
	}
	return total, nil
}
