package plain

import (
	"fmt"
	"strconv"
	"strings"

	"kleeblatt/internal/testing/scrape"
)

// Counts holds the values of one scrape, keyed by metric name and labels, such
// as kleeblatt_link_lost_total{node="n2"}.
type Counts map[string]uint64

// parseMetrics parses the Prometheus text format. It skips values that are not
// unsigned integers.
func parseMetrics(text string) Counts {
	c := Counts{}
	for series, value := range scrape.Samples(text) {
		if v, err := strconv.ParseUint(value, 10, 64); err == nil {
			c[series] = v
		}
	}
	return c
}

// label returns the key of a metric with one label.
func label(metric, name, value string) string { return metric + `{` + name + `="` + value + `"}` }

// lostTo returns the number of frames for the given peer that the scraped node
// lost or dropped.
func (c Counts) lostTo(node string) uint64 {
	return c[label("kleeblatt_link_lost_total", "node", node)] + c[label("kleeblatt_link_dropped_total", "node", node)]
}

// eventDrops lists the reasons in kleeblatt_dropped_total that mean a
// subscriber missed an event.
var eventDrops = []string{
	"event_too_large", "event_not_carried", "event_slow_consumer", "frame_unreadable", "outbox_full",
	"relay_over_budget",
}

// lostHere returns the sum of the eventDrops counters.
func (c Counts) lostHere() (sum uint64) {
	for _, r := range eventDrops {
		sum += c[label("kleeblatt_dropped_total", "reason", r)]
	}
	return sum
}

// lossCounters accumulates each node's loss metrics across restarts, which
// reset them.
type lossCounters struct {
	closed map[string]map[string]uint64 // node → peer, or "" for local drops → total of exited processes
	open   map[string]Counts            // node → the last scrape of its running process
	nodes  []string
}

func newLossCounters(nodes []string) *lossCounters {
	b := &lossCounters{closed: map[string]map[string]uint64{}, open: map[string]Counts{}, nodes: nodes}
	for _, n := range nodes {
		b.closed[n] = map[string]uint64{}
	}
	return b
}

// scraped stores a node's latest metrics.
func (l *lossCounters) scraped(node string, c Counts) { l.open[node] = c }

// ended adds the last scrape of an exiting process to the node's totals.
func (l *lossCounters) ended(node string) {
	for _, other := range l.nodes {
		l.closed[node][other] += l.open[node].lostTo(other)
	}
	l.closed[node][""] += l.open[node].lostHere()
	delete(l.open, node)
}

// between returns the losses on the link from one node to another.
func (l *lossCounters) between(from, to string) uint64 {
	return l.closed[from][to] + l.open[from].lostTo(to)
}

// within returns the events that a node dropped locally.
func (l *lossCounters) within(node string) uint64 {
	return l.closed[node][""] + l.open[node].lostHere()
}

// total returns the sum of all losses.
func (l *lossCounters) total() (sum uint64) {
	for _, a := range l.nodes {
		sum += l.within(a)
		for _, o := range l.nodes {
			sum += l.between(a, o)
		}
	}
	return sum
}

// uncounted returns the number of missing events that no metric accounts for,
// and a description of the affected node pairs. Losses on a link account only
// for events between its two nodes. Local drops on any node account for the
// rest.
func (l *lossCounters) uncounted(missing map[[2]string]uint64) (rest uint64, ways string) {
	var within uint64
	for _, from := range l.nodes {
		within += l.within(from)
		for _, to := range l.nodes {
			n, known := missing[[2]string{from, to}], l.between(from, to)
			if n > known {
				rest += n - known
				ways += fmt.Sprintf(", %s to %s %d of %d", from, to, n-known, n)
			}
		}
	}
	if rest <= within {
		return 0, ""
	}
	return rest - within, strings.TrimPrefix(ways, ", ")
}
