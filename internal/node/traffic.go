package node

import (
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/transport"
)

func (n *Node) trafficSource() telemetry.TrafficSource {
	return telemetry.TrafficSource{Name: n.name, Closed: n.closed,
		Gather: func(q traffic.Query, each func(string, []byte, string), done func()) {
			n.clusterExecutor.RunLater(func() { n.metaAPI.GatherTraffic(q, each, done) })
		}}
}

// Traffic returns the data source of the admin port's /traffic endpoint.
func (c Core) Traffic() telemetry.TrafficSource { return c.node.trafficSource() }

// Now implements metaapi.Executor.
func (e *executor) Now() int64 { return e.loop.Now() }

// DescribeToken implements metaapi.Executor.
func (e *executor) DescribeToken(issuer string, expires int64) *admin.SessionToken {
	return &admin.SessionToken{
		Issuer:  issuer,
		Expires: time.Now().Add(time.Duration(expires - e.loop.Now())).Round(time.Second),
	}
}

// QueuedBytes implements metaapi.Executor.
func (e *executor) QueuedBytes(c session.Conn) int { return e.loop.Queued(transport.ConnID(c)) }
