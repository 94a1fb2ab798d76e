package sim

import "time"

// What a cluster's activity explains. These are about the means of runs without a fault.
const (
	writesPerLinkSecond = 8  // heartbeats, digests and heads, in each direction
	writesPerJoin       = 60 // with each peer, besides those between all pairs of workers
	bytesPerWrite       = 50 // without the clients' payloads

	// maxTrafficFactor is how many times the explained traffic the nodes may send.
	maxTrafficFactor = 6
	// trafficMemory is the part of the sums that remains after a second. A quiet past thus hides no
	// storm, and the work that an operation causes may still follow many seconds later.
	trafficMemory = 0.95
)

// trafficChecker fails a run in which the nodes send each other far more than its operations
// explain. A loop of retries or a repeated transfer breaks no guarantee here, because simulated
// links and CPUs are never exhausted.
type trafficChecker struct {
	world           *World
	sent, explained traffic // between the nodes
	requests        traffic // from the clients, in the current second
	responseBytes   float64 // to the clients, in the current second
	storedBytes     float64 // all that the clients have sent, which a repair may have to copy again
	changeCount     int     // the starts and faults up to the previous second

	// mayDeclineCopies reports whether a budget may be full. It is nil in a run without histories.
	mayDeclineCopies func() bool
}

// traffic is an amount of writes to connections.
type traffic struct{ writes, bytes float64 }

func (t *traffic) add(writes, bytes float64) {
	t.writes += writes
	t.bytes += bytes
}

func (t *traffic) fade() {
	t.writes *= trafficMemory
	t.bytes *= trafficMemory
}

func (c *trafficChecker) start(w *World) {
	c.world = w
	w.scheduleAfter(time.Second, c.checkRepeatedly)
}

func (c *trafficChecker) count(p *pipe, bytes int) {
	switch {
	case p.client == nil:
		c.sent.add(1, float64(bytes))
	case p.senderEnd == nil:
		c.requests.add(1, float64(bytes))
	default:
		c.responseBytes += float64(bytes)
	}
}

func (c *trafficChecker) checkRepeatedly() {
	w := c.world
	c.explainLastSecond()

	if c.sent.writes > maxTrafficFactor*c.explained.writes || c.sent.bytes > maxTrafficFactor*c.explained.bytes {
		w.reportViolation(
			"no needless traffic: the nodes have recently exchanged %.0f messages with %.0f bytes, but their work explains %.0f with %.0f",
			c.sent.writes,
			c.sent.bytes,
			c.explained.writes,
			c.explained.bytes,
		)
	}
	w.logf("traffic: %.0f, of which %.0f is explained", c.sent, c.explained)

	c.sent.fade()
	c.explained.fade()
	w.scheduleAfter(time.Second, c.checkRepeatedly)
}

// explainLastSecond adds the traffic of the links themselves, of the clients' requests, and of the
// repairs after starts and faults.
func (c *trafficChecker) explainLastSecond() {
	w := c.world
	var nodes, workers float64
	for _, s := range w.sites {
		if s.process != nil {
			nodes++
			workers += float64(len(s.process.loops))
		}
	}
	peers := max(nodes-1, 1)
	workersPerNode := workers / max(nodes, 1)

	changeCount := int(w.counters.Starts+w.counters.Partitions) + len(w.faultJournal.incidents)
	if w.counters.Twins > 0 {
		// Two processes with one name displace each other until one exits, and each new incarnation
		// joins like a node that has started.
		changeCount += int(w.counters.Rebirths)
	}
	changes := float64(changeCount - c.changeCount)
	c.storedBytes += c.requests.bytes

	writes := (peers + 1) * writesPerLinkSecond
	writes += c.requests.writes * (1 + workersPerNode/2) // a kept subscription or a read involves every worker
	writes += changes * (writesPerJoin + 2*workersPerNode*workersPerNode)
	c.explained.add(peers*writes, peers*(writes*bytesPerWrite+c.requests.bytes)+c.responseBytes+changes*c.storedBytes)
	if c.mayDeclineCopies != nil && c.mayDeclineCopies() { // the peers send the waiting events again and again
		c.explained.add(0, peers*c.storedBytes)
	}

	c.requests = traffic{}
	c.responseBytes = 0
	c.changeCount = changeCount
}
