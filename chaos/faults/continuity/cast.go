package continuity

import (
	"fmt"
	"slices"
)

const (
	// publishersPerNode is how many publishers start at each node. Two of them use once.
	publishersPerNode = 3
	// processesPerKind is how many processes share the clients of one language. A fault suspends
	// one of them.
	processesPerKind = 2
	// quietEvery is how many rounds over all topics pass between two events of the quiet topic.
	quietEvery = 8
)

// cast holds the clients of a run.
type cast struct {
	publishers, subscribers []int
	processes               []*process
}

func (c *cast) all() []int { return slices.Concat(c.publishers, c.subscribers) }

// newCast adds the clients to the ledger and spreads them over processes. url
// returns a client's URL for a node; node cfg.Nodes is the one that joins
// later.
func newCast(cfg *Config, l *ledger, url func(client, node int) string) *cast {
	kinds := []Kind{Go}
	if cfg.NodeJS != "" {
		kinds = append(kinds, JavaScript)
	}
	if cfg.Python != "" {
		kinds = append(kinds, Python)
	}
	c := new(cast)
	publishers := publishersPerNode * cfg.Nodes
	kindOf := func(client int) Kind { return kinds[client%len(kinds)] }
	// The Python subscribers are also callees, and the Go publishers call them.
	var callees []int
	for i := publishers; i < publishers+cfg.Clients; i++ {
		if kindOf(i) == Python {
			callees = append(callees, i)
		}
	}
	for range processesPerKind {
		for _, kind := range kinds {
			c.processes = append(c.processes, &process{kind: kind})
		}
	}
	add := func(s spec) int {
		i := len(l.clients)
		s.JSON = i/len(c.processes)%2 == 0
		// Every client starts at its own node. The joining node comes next for a third of them, and
		// last for the others.
		for k := range cfg.Nodes {
			s.URLs = append(s.URLs, url(i, (i+k)%cfg.Nodes))
		}
		if cfg.Faults > 0 {
			at := len(s.URLs)
			if i/len(kinds)%3 == 0 {
				at = 1
			}
			s.URLs = slices.Insert(s.URLs, at, url(i, cfg.Nodes))
		}
		if slices.Contains(callees, i) {
			s.Procedure = echoProcedure(i)
		}
		if i < publishers && kindOf(i) == Go {
			s.Callees = callees
		}
		p := c.processes[i%len(c.processes)]
		p.specs = append(p.specs, l.add(p.kind, s))
		return i
	}
	topics := topicCycle(cfg.Topics)
	for i := range publishers {
		c.publishers = append(c.publishers,
			add(spec{Topics: topics, Rate: cfg.Rate / float64(publishers), Once: i >= cfg.Nodes}))
	}
	for i := range cfg.Clients {
		c.subscribers = append(c.subscribers, add(spec{Patterns: patternsOf(i, cfg.Topics), Keep: cfg.Keep}))
	}
	return c
}

// topicName arranges the topics in blocks of 4 by 4, so that a prefix or a wildcard matches up to
// four of them.
func topicName(i int) string { return fmt.Sprintf("continuity.b%d.r%d.c%d", i/16, i/4%4, i%4) }

// topicCycle is the order in which a publisher visits the topics. The last topic is quiet.
func topicCycle(topics int) (cycle []string) {
	for range quietEvery {
		for i := range topics - 1 {
			cycle = append(cycle, topicName(i))
		}
	}
	return append(cycle, topicName(topics-1))
}

// patternsOf returns the subscriptions of subscriber i: a busy topic, the quiet topic, a prefix
// that includes the busy topic and, for every second subscriber, a wildcard that includes it too.
func patternsOf(i, topics int) []pattern {
	t := i % (topics - 1)
	patterns := []pattern{
		{topicName(t), "exact"},
		{topicName(topics - 1), "exact"},
		{fmt.Sprintf("continuity.b%d.r%d.", t/16, t/4%4), "prefix"},
	}
	if i/2%2 == 0 { // neighbours differ in language
		patterns = append(patterns, pattern{fmt.Sprintf("continuity.b%d..c%d", t/16, t%4), "wildcard"})
	}
	return patterns
}
