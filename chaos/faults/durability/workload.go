package durability

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/client"
)

const (
	// writeInterval is the time between two writes to one node.
	writeInterval = 4 * time.Millisecond

	// These are per writer and bank. Most retained topics are written at most once in a round, and
	// the hot ones all the time.
	retainedTopics = 200
	hotTopics      = 2
	rooms          = 6

	// The histories hold more than a round writes, so that the required events are not displaced.
	roomEvents = 30
	logEvents  = 100

	maxPadding = 400
)

// bank is a set of topics and users. One bank is verified while another is written.
type bank struct {
	prefix  string
	writers []*writer // one for each node
}

// writer is the topics and users that one client writes.
type writer struct {
	retained, rooms, users []*record
	log                    *record // its history is not per topic
}

func newBank(name string, nodes int) *bank {
	b := &bank{prefix: name + "."}
	for i := range nodes {
		records := func(kind string, n int) (all []*record) {
			for j := range n {
				all = append(all, &record{name: fmt.Sprintf("%s%s.%d.%d", b.prefix, kind, i, j)})
			}
			return all
		}
		b.writers = append(b.writers, &writer{
			retained: records("state", retainedTopics),
			rooms:    records("room", rooms),
			log:      records("log", 1)[0],
		})
	}
	return b
}

// settings returns the configuration that the banks need.
func settings(banks ...*bank) string {
	text := fmt.Sprintf(`realms:
  %s: {retain_for: 30d}
jwt: {secret: %q, role: user, lifetime: 24h}
roles:
  user:
    - {uri: "", match: prefix, allow: [publish, subscribe]}
    - {uri: %s, allow: call}
    - {uri: wamp.subscription.lookup, allow: call}
history:
`, durableRealm, tokenSecret, wamp.ProcedureRevokeUser)
	for _, b := range banks {
		text += fmt.Sprintf("  - %s,%sroom.,match=prefix,per_topic=%d\n", durableRealm, b.prefix, roomEvents)
		for _, w := range b.writers {
			text += fmt.Sprintf("  - %s,%s,events=%d\n", durableRealm, w.log.name, logEvents)
		}
	}
	return text
}

// require marks the writes that were acknowledged before a time, and returns how many are new.
func (b *bank) require(before time.Time) (n int) {
	for _, w := range b.writers {
		for _, r := range slices.Concat(w.retained, w.rooms, w.users, []*record{w.log}) {
			n += r.require(before)
		}
	}
	return n
}

// workload writes to a cluster.
type workload struct {
	cluster
	rnd   *rand.Rand
	value atomic.Int64 // the last one written
}

// start connects a writer to each node. They write until stop is called, which returns the first
// error of each.
func (wl *workload) start(ctx context.Context, b *bank) (stop func() error, err error) {
	ctx, cancel := context.WithCancel(ctx)
	clients := make([]*client.Client, len(wl.URLs))
	closeAll := func() {
		cancel()
		task.CloseAll(clients)
	}
	if err := wl.each(func(node int) (err error) {
		clients[node], err = wl.dial(ctx, node, durableRealm, login("writer"))
		return err
	}); err != nil {
		closeAll()
		return nil, err
	}
	order := wl.rnd.Perm(len(clients))
	seed := wl.rnd.Uint64()
	result := make(chan error)
	go func() {
		result <- wl.each(func(node int) error {
			rnd := rand.New(rand.NewPCG(seed, uint64(node)))
			ticker := time.NewTicker(writeInterval)
			defer ticker.Stop()
			for ; ctx.Err() == nil; <-ticker.C {
				if err := wl.write(ctx, clients[node], b.writers[order[node]], rnd); err != nil && ctx.Err() == nil {
					return fmt.Errorf("writing to node %d: %w", node, err)
				}
			}
			return nil
		})
	}()
	return func() error {
		cancel()
		defer closeAll()
		return <-result
	}, nil
}

// write makes one random write and waits for its acknowledgment.
func (wl *workload) write(ctx context.Context, c *client.Client, w *writer, rnd *rand.Rand) (err error) {
	value := int(wl.value.Add(1))
	publish := func(r *record, retain bool) *record {
		err = c.Publish(ctx, r.name, &client.PublishOptions{Retain: retain, NoOnce: true}, value, padding(value))
		return r
	}
	var r *record
	switch n := rnd.IntN(100); {
	case n < 35:
		r = publish(w.retained[rnd.IntN(hotTopics)], true)
	case n < 65:
		r = publish(w.retained[rnd.IntN(retainedTopics)], true)
	case n < 75:
		r = w.retained[hotTopics+rnd.IntN(retainedTopics-hotTopics)]
		value = 0
		_, err = c.Call(ctx, wamp.ProcedureRetainedClear, nil, r.name)
	case n < 90:
		r = publish(w.rooms[rnd.IntN(rooms)], false)
	case n < 98:
		r = publish(w.log, false)
	default:
		r = &record{name: fmt.Sprint("user", value)}
		w.users = append(w.users, r)
		_, err = c.Call(ctx, wamp.ProcedureRevokeUser, nil, r.name)
	}
	r.writes = append(r.writes, write{value: value})
	if err == nil {
		r.writes[len(r.writes)-1].acked = time.Now()
	}
	return err
}

// padding returns the second argument of the event with a value.
func padding(value int) string { return strings.Repeat(string(rune('a'+value%26)), value%maxPadding) }
