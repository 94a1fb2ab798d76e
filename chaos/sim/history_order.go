package sim

import (
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/wamp"
)

// With history-order, clients on random nodes write to a history without per_topic, in a realm that
// the ledger does not record. Others read it. These rules apply during and after any fault, unless
// a wall clock has been wrong:
//
//   - A read has each session's events in the order of their publication.
//   - An event that was acknowledged before another one was sent precedes it.
//
// check_topics.go has the same rules for the histories with per_topic.

const (
	orderedRealm = "ordered"
	orderedTopic = "log"

	orderedWriterCount = 3
	orderedCapacity    = 100
	// dateTolerance is how far the dates of two nodes with correct wall clocks may differ.
	dateTolerance = int64(2 * time.Millisecond)
)

func historyOrderHooks(w *World) featureHooks {
	c := &historyOrderChecker{world: w}
	return featureHooks{
		configure: func(_ *process, config *simnode.Config) {
			config.ExtraRealms = append(config.ExtraRealms, route.RealmConfig{
				Name:      orderedRealm,
				Histories: []route.HistoryConfig{{Topic: orderedTopic, Events: orderedCapacity}},
			})
		},
		start: func(*workload) {
			c.writeNext()
			c.readNext()
		},
		stopActions: c.stop,
	}
}

// historyOrderChecker writes and reads the history, and checks each read.
type historyOrderChecker struct {
	world     *World
	writers   [orderedWriterCount]*jsonClient
	reader    *jsonClient
	events    []*orderedEvent // by the number in their payload
	isStopped bool
}

// orderedEvent is a publication of a historyOrderChecker.
type orderedEvent struct {
	writer  *jsonClient
	sentAt  int64
	ackedAt int64 // 0 until PUBLISHED has arrived
}

// writeNext lets one writer publish a few events at once.
func (c *historyOrderChecker) writeNext() {
	w := c.world
	if c.isStopped {
		return
	}
	w.scheduleAfter(w.randomDuration(0, 600*time.Millisecond), c.writeNext)

	i := w.random.IntN(orderedWriterCount)
	if c.writers[i] == nil || !c.writers[i].hasJoined {
		c.writers[i] = c.reconnect(c.writers[i])
		return
	}

	for range 1 + w.random.IntN(3) {
		e := &orderedEvent{writer: c.writers[i], sentAt: w.now}
		e.writer.request(func(response []any) {
			if response[0] == float64(wamp.Published) {
				e.ackedAt = w.now
			}
		}, wamp.Publish, `{"acknowledge":true},%q,[%d]`, orderedTopic, len(c.events))
		c.events = append(c.events, e)
	}
}

// readNext reads the history through a random node. A read that fails is not judged.
func (c *historyOrderChecker) readNext() {
	w := c.world
	if c.isStopped {
		return
	}
	w.scheduleAfter(w.randomDuration(time.Second, 4*time.Second), c.readNext)

	reader := c.reconnect(c.reader)
	c.reader = reader
	reader.onEvent = func([]any) {}
	reader.request(func(response []any) {
		if response[0] == float64(wamp.Subscribed) {
			reader.request(c.checkRead, wamp.Call, `{},%q,[%.0f]`, wamp.ProcedureGetEvents, response[2])
		}
	}, wamp.Subscribe, `{},%q`, orderedTopic)
}

// reconnect replaces a client, which may be nil, with one on a random node.
func (c *historyOrderChecker) reconnect(old *jsonClient) *jsonClient {
	if old != nil {
		old.conn.close()
	}
	return c.world.connectJSON(pickRandom(c.world.random, c.world.sites), orderedRealm)
}

func (c *historyOrderChecker) stop() {
	c.isStopped = true
	for _, client := range append(c.writers[:], c.reader) {
		if client != nil {
			client.conn.close()
		}
	}
}

func (c *historyOrderChecker) checkRead(result []any) {
	w := c.world
	if result[0] != float64(wamp.Result) || len(result) < 4 || !w.clocksWereCorrect() {
		return
	}

	var numbers []int
	for _, e := range result[3].([]any) {
		numbers = append(numbers, firstArgumentAsInt(e.(map[string]any)["args"]))
	}

	// The numbers grow with the time of sending, so only the highest one so far has to be compared.
	highest := 0
	latestOfSession := map[*jsonClient]int{}
	for _, n := range numbers {
		e := c.events[n]
		if previous, found := latestOfSession[e.writer]; found && previous >= n {
			w.reportViolation("a history has each session's events in order: %d follows %d in %v", n, previous, numbers)
			return
		}
		if later := c.events[highest]; e.ackedAt != 0 && e.ackedAt+dateTolerance < later.sentAt {
			w.reportViolation("a history has the order of publication: %d follows %d, "+
				"which was sent %v after its acknowledgement, in %v",
				n, highest, time.Duration(later.sentAt-e.ackedAt), numbers)
			return
		}

		latestOfSession[e.writer] = n
		highest = max(highest, n)
	}
	w.counters.strictness.HistoryOrdersChecked++
}
