package node

import (
	"fmt"
	"sync"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// registerAll pipelines a REGISTER for each procedure. It returns "" for each success, and the
// error URI otherwise.
func (c *client) registerAll(o *codec.RegisterOptions, procedures []string) []string {
	c.t.Helper()
	base := c.req + 1
	for _, p := range procedures {
		c.queue(codec.AppendRegister(nil, ser, c.next(), o, p))
	}
	if err := c.write(); err != nil {
		c.t.Error(err)
	}
	answers := make([]string, len(procedures))
	for range procedures {
		m, err := c.read()
		if err != nil {
			c.t.Error(err)
			return answers
		}
		switch m.Type {
		case wamp.Registered:
		case wamp.Error:
			answers[m.Request-base] = string(m.URI)
		default:
			c.t.Errorf("got %v", m.Type)
		}
	}
	return answers
}

// When clients on three nodes register the same procedures concurrently, exactly one gets each
// procedure, and all nodes route to it. The others get procedure_already_exists (REG-02).
func TestI3_RegisteredAtOnceHasOneOwner(t *testing.T) {
	nodes := sharedCluster(t, 2)
	var procedures []string
	for i := range 100 {
		procedures = append(procedures, fmt.Sprint("t.once.", i))
	}
	var all []*client
	answers := make([][]string, len(nodes))
	var work sync.WaitGroup
	for i, n := range nodes {
		c := join(t, n)
		all = append(all, c)
		work.Go(func() { answers[i] = c.registerAll(nil, procedures) })
	}
	work.Wait()
	settle(t, nodes...)
	for p, procedure := range procedures {
		owner := -1
		for i := range nodes {
			switch answers[i][p] {
			case "":
				if owner >= 0 {
					t.Errorf("%s: both %s and %s own it", procedure, nodes[owner].name, nodes[i].name)
				}
				owner = i
			case wamp.ErrProcedureAlreadyExists:
			default:
				t.Errorf("registering %s failed with %s, want success or procedure_already_exists",
					procedure, answers[i][p])
			}
		}
		if owner < 0 {
			t.Errorf("%s: no client owns it", procedure)
			continue
		}
		for _, n := range nodes {
			r := n.realms.Get("realm1").Cell.Load().Dealer.Match([]byte(procedure))
			if r == nil || len(r.Callees) != 1 || r.Callees[0].Session != all[owner].id {
				t.Errorf("%s: %s routes to %+v", procedure, n.name, r)
			}
		}
	}
}

// TestConcurrentSharedRegistrations checks that several nodes can create the same shared
// registration concurrently.
func TestConcurrentSharedRegistrations(t *testing.T) {
	nodes := sharedCluster(t, 2)
	procedures := []string{"t.shared.1", "t.shared.2", "t.shared.3"}
	var work sync.WaitGroup
	for _, n := range nodes {
		c := join(t, n)
		work.Go(func() {
			for i, err := range c.registerAll(&codec.RegisterOptions{Invoke: wamp.RoundRobin}, procedures) {
				if err != "" {
					t.Errorf("the shared registration of %s failed with %s, want success", procedures[i], err)
				}
			}
		})
	}
	work.Wait()
	settle(t, nodes...)
	for _, n := range nodes {
		for _, p := range procedures {
			if r := n.realms.Get("realm1").Cell.Load().Dealer.Match([]byte(p)); r == nil ||
				len(r.Called()) != len(nodes) {
				t.Errorf("%s routes %s to %+v", n.name, p, r)
			}
		}
	}
}

// TestBarrierOption checks that x_barrier delays SUBSCRIBED and REGISTERED until every other node
// has the route. A repeated SUBSCRIBE returns the same id.
func TestBarrierOption(t *testing.T) {
	nodes := sharedCluster(t, 2)
	c := join(t, nodes[0])
	for i := range 20 {
		topic := fmt.Sprint("t.xb.", i)
		procedure := fmt.Sprint("p.xb.", i)
		c.send(codec.AppendSubscribeWithOptions(nil, ser, c.next(),
			&codec.SubscribeOptions{BarrierTimeoutMillis: 20_000}, topic))
		id := c.expect(wamp.Subscribed).ID
		for _, n := range nodes[1:] {
			join(t, n).publish(topic, uint64(i))
			c.event(uint64(i))
		}
		c.send(codec.AppendSubscribeWithOptions(nil, ser, c.next(),
			&codec.SubscribeOptions{BarrierTimeoutMillis: 20_000}, topic))
		if again := c.expect(wamp.Subscribed).ID; again != id {
			t.Fatalf("subscribed as %d and %d", id, again)
		}
		c.register(procedure, &codec.RegisterOptions{BarrierTimeoutMillis: 20_000})
		for _, n := range nodes[1:] {
			if n.realms.Get("realm1").Cell.Load().Dealer.Match([]byte(procedure)) == nil {
				t.Fatalf("%s does not route %s", n.name, procedure)
			}
		}
	}
	c.send(codec.AppendSubscribeWithOptions(nil, ser, c.next(), &codec.SubscribeOptions{BarrierTimeoutMillis: 1 << 40},
		"t.xb"))
	if m := c.expect(wamp.Error); string(m.URI) != wamp.ErrInvalidArgument {
		t.Fatalf("an excessive barrier timeout returned %s", m.URI)
	}
}
