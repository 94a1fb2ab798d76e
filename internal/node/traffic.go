package node

import (
	"time"

	"kleeblatt/internal/telemetry"
	"kleeblatt/internal/traffic"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
)

func (n *Node) trafficSource() telemetry.TrafficSource {
	return telemetry.TrafficSource{Name: n.name, Closed: n.closed, Gather: func(q traffic.Query, each func(string, []byte, string), done func()) {
		n.home.Later(func() { n.meta.GatherTraffic(q, each, done) })
	}}
}

// Traffic returns the source of /traffic.
func (c Core) Traffic() telemetry.TrafficSource { return c.n.trafficSource() }

// Now implements metaapi.Executor.
func (h *executor) Now() int64 { return h.loop.Now() }

// WallTime implements metaapi.Executor.
func (h *executor) WallTime(at int64) time.Time {
	return time.Now().Add(time.Duration(at - h.loop.Now()))
}

// Queued implements metaapi.Executor.
func (h *executor) Queued(c worker.Conn) int { return h.loop.Queued(transport.ConnID(c)) }
