package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	pollInterval = 100 * time.Millisecond
	// Each side publishes this many events before and during the partition.
	eventsBefore, eventsDuring = 2, 3
)

type demo struct {
	out     io.Writer
	began   time.Time
	network *network
	cluster *systems.Cluster
	sides   []*side
	mover   *client.Client
}

// observation is a claim about the cluster. Its check returns the current state, and whether that
// supports the claim.
type observation struct {
	claim string
	check check
}

type check func(context.Context) (state string, holds bool)

// show goes through the states before, during and after the partition.
func (d *demo) show(ctx context.Context) error {
	minority := &side{receiverNode: 0, senderNode: 1}
	majority := &side{receiverNode: minoritySize, senderNode: minoritySize + 1}
	d.sides = []*side{minority, majority}
	if err := d.observe(ctx, observation{"one cluster", d.reach(nodeCount, nodeCount)}); err != nil {
		return err
	}

	fmt.Fprintf(d.out,
		"\nClients on n1 and n3 subscribe with keep, and register %s. Clients on n2 and n4 publish and call.\n"+
			"Each has one URL, except for a further client on n2. The only callee of %s is on n3.\n",
		procedure, remoteProcedure)
	if err := task.Each(len(d.sides), func(i int) error {
		return d.sides[i].connect(ctx, d.cluster.URLs)
	}); err != nil {
		return err
	}
	if err := errors.Join(
		minority.publish(ctx, eventsBefore),
		majority.publish(ctx, eventsBefore),
		minority.register(
			ctx,
			procedure,
		),
		majority.register(ctx, remoteProcedure),
		d.connectMover(ctx, minority),
	); err != nil {
		return err
	}
	if err := d.observe(ctx,
		observation{"events arrive", d.events(eventsBefore)},
		observation{"one owner", d.owners(minority, minority)},
		observation{"no second owner", registration(majority, wamp.ErrProcedureAlreadyExists)},
		observation{"calls cross", d.moverCalls(true)},
		observation{"equal tables", d.tables(true)},
	); err != nil {
		return err
	}

	fmt.Fprintln(d.out, "\nCutting links and gossip: n1 n2 | n3 n4 n5")
	heal := d.network.cut()
	if err := d.observe(ctx,
		observation{"two sides", d.reach(minoritySize, nodeCount-minoritySize)},
		observation{"one client has moved", d.moverCalls(false)},
		observation{"the others cannot", stayerCalls(minority, false)},
	); err != nil {
		return err
	}
	if err := errors.Join(minority.publish(ctx, eventsDuring), majority.publish(ctx, eventsDuring)); err != nil {
		return err
	}
	if err := d.observe(ctx,
		observation{"a second owner", registration(majority, accepted)},
		observation{"both owners respond", d.owners(minority, majority)},
		observation{"the tables differ", d.tables(false)},
		observation{"both sides route", d.events(eventsBefore)},
	); err != nil {
		return err
	}

	fmt.Fprintln(d.out, "\nHealing the partition.")
	heal()
	return d.observe(ctx,
		observation{"one cluster", d.reach(nodeCount, nodeCount)},
		observation{"the later owner loses", revocation(majority)},
		observation{"one owner remains", d.owners(minority, minority)},
		observation{"calls cross again", stayerCalls(minority, true)},
		observation{"no client moves back", d.moverCalls(false)},
		observation{"the tables converge", d.tables(true)},
		observation{"missed events arrive", d.events(eventsBefore + eventsDuring)},
	)
}

// observe waits for each observation in turn, and prints it once it holds.
func (d *demo) observe(ctx context.Context, observations ...observation) error {
	const timeWidth, claimWidth = 10, 23
	for _, o := range observations {
		err := systems.Await(ctx, d.cluster, pollInterval, func() error {
			state, holds := o.check(ctx)
			if !holds {
				return errors.New(state)
			}
			state = strings.ReplaceAll(state, "\n", "\n"+strings.Repeat(" ", timeWidth+claimWidth))
			fmt.Fprintf(d.out, "%6.1f s  %-*s%s\n", time.Since(d.began).Seconds(), claimWidth, o.claim, state)
			return nil
		})
		if err != nil {
			return fmt.Errorf("did not observe %q: %w", o.claim, err)
		}
	}
	return nil
}

// perNode returns a value from each node's view of the cluster, and a text with the values or the
// error.
func perNode[T any](ctx context.Context, c *systems.Cluster, value func(scrape.View) T) (values []T, text string) {
	views, err := systems.Views(ctx, c)
	if err != nil {
		return nil, err.Error()
	}
	for _, v := range views {
		if !v.Ready {
			return nil, v.Node + " is not ready"
		}
		values = append(values, value(v))
		text += fmt.Sprintf("%s=%v ", v.Node, value(v))
	}
	return values, strings.TrimSpace(text)
}

// bySide returns each node's value, given that of each side.
func bySide[T any](minority, majority T) []T {
	return append(slices.Repeat([]T{minority}, minoritySize), slices.Repeat([]T{majority}, nodeCount-minoritySize)...)
}

// reach checks how many nodes those of each side reach, including themselves.
func (d *demo) reach(minority, majority int) check {
	return func(ctx context.Context) (string, bool) {
		counts, text := perNode(ctx, d.cluster, func(v scrape.View) int { return 1 + v.Reachable() })
		return "reachable nodes: " + text, slices.Equal(counts, bySide(minority, majority))
	}
}

// tables checks that the nodes of each side have one digest, and whether both sides have the same.
func (d *demo) tables(equal bool) check {
	return func(ctx context.Context) (string, bool) {
		digests, text := perNode(ctx, d.cluster, func(v scrape.View) string { return fmt.Sprintf("%.8s", v.Digest) })
		if digests == nil {
			return text, false
		}
		first := digests[0]
		last := digests[nodeCount-1]
		return "digests: " + text, slices.Equal(digests, bySide(first, last)) && (first == last) == equal
	}
}

// events checks that each subscriber has, once and in order, all events of its side and the first
// ones of the other side.
func (d *demo) events(fromOtherSide int) check {
	return func(context.Context) (string, bool) {
		var lines []string
		holds := true
		for i, s := range d.sides {
			other := d.sides[1-i]
			near := s.receivedFrom(s)
			far := s.receivedFrom(other)
			holds = holds && slices.Equal(near, s.published) && slices.Equal(far, other.published[:fromOtherSide])
			lines = append(lines, fmt.Sprintf("%s has %v from %s and %v from %s",
				nodeName(s.receiverNode), near, nodeName(s.senderNode), far, nodeName(other.senderNode)))
		}
		return strings.Join(lines, "\n"), holds
	}
}

// owners checks whose callee responds to the caller of each side.
func (d *demo) owners(want ...*side) check {
	return func(ctx context.Context) (string, bool) {
		var calls []string
		holds := true
		for i, s := range d.sides {
			owner, err := call(ctx, s.sender, procedure)
			if err != nil {
				return err.Error(), false
			}
			holds = holds && owner == nodeName(want[i].receiverNode)
			calls = append(calls, fmt.Sprintf("a call on %s reaches %s", nodeName(s.senderNode), owner))
		}
		return strings.Join(calls, ", "), holds
	}
}

// accepted is the response to a successful registration.
const accepted = "REGISTERED"

// registration checks that a side's callee gets a response, which is accepted or the URI of an
// error.
func registration(s *side, want string) check {
	return func(ctx context.Context) (string, bool) {
		response := accepted
		if err := s.register(ctx, procedure); err != nil {
			response = describeError(err)
		}
		return fmt.Sprintf("the callee on %s gets %s", nodeName(s.receiverNode), response), response == want
	}
}

// describeError returns the URI of a router's error, or the text of any other.
func describeError(err error) string {
	if rejection, ok := errors.AsType[*client.Error](err); ok {
		return rejection.URI
	}
	return err.Error()
}

// revocation checks that a side's callee has been notified of the end of its registration.
func revocation(s *side) check {
	return func(context.Context) (string, bool) {
		if !s.revoked.Load() {
			return "no notice has arrived", false
		}
		return fmt.Sprintf("the callee on %s gets UNREGISTERED", nodeName(s.receiverNode)), true
	}
}

// close stops the clients and the nodes. A graceful shutdown would wait for unreachable peers.
func (d *demo) close() {
	task.CloseAll([]*client.Client{d.mover})
	for _, s := range d.sides {
		task.CloseAll([]*client.Client{s.sender, s.receiver})
	}
	d.cluster.Kill()
	d.cluster.Stop()
}
