package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const (
	topic     = "demo.news"
	procedure = "demo.owner"
	// requestTimeout ends a call to an unreachable callee.
	requestTimeout = 2 * time.Second
)

// side has the two clients on one side of the partition. They use different nodes, so every message
// crosses a link. Each has only the URL of its node, so it cannot move.
type side struct {
	senderNode, receiverNode int
	sender                   *client.Client // publishes and calls
	receiver                 *client.Client // subscribes and registers
	published                []int
	revoked                  atomic.Bool

	mu       sync.Mutex
	received [nodeCount][]int // by the node of the publisher
}

// connect opens both clients, and subscribes.
func (s *side) connect(ctx context.Context, urls []string) (err error) {
	cfg := client.Config{
		URLs: []string{urls[s.senderNode]}, Realm: "realm1", Serializer: wamp.MsgPack, NoReconnect: true,
		SubscribeBarrierTimeout: requestTimeout,
	}
	s.sender, err = client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	cfg.URLs = []string{urls[s.receiverNode]}
	cfg.Notify = func(n client.Notice) {
		if n.Kind == client.Revoked {
			s.revoked.Store(true)
		}
	}
	s.receiver, err = client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	_, err = s.receiver.SubscribeWith(ctx, topic, &client.SubscribeOptions{Keep: true}, s.receive)
	return err
}

func (s *side) receive(e client.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var node, number int
	if e.Payload.Decode(&node, &number) == nil {
		s.received[node] = append(s.received[node], number)
	}
}

func (s *side) receivedFrom(other *side) []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.received[other.senderNode])
}

// publish sends the next count numbers.
func (s *side) publish(ctx context.Context, count int) error {
	for range count {
		number := len(s.published) + 1
		if _, err := s.sender.Publish(ctx, topic, client.Args(s.senderNode, number),
			&client.PublishOptions{Acknowledge: true}); err != nil {
			return fmt.Errorf("publishing on %s: %w", nodeName(s.senderNode), err)
		}
		s.published = append(s.published, number)
	}
	return nil
}

// register offers a procedure, which returns the name of the callee's node.
func (s *side) register(ctx context.Context, name string) error {
	_, err := s.receiver.Register(ctx, name, nil,
		func(context.Context, *client.Invocation) (client.Payload, error) {
			return client.Args(nodeName(s.receiverNode)), nil
		})
	return err
}

// call returns the node of the callee that has responded.
func call(ctx context.Context, caller *client.Client, name string) (owner string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	result, err := caller.Call(ctx, name, client.Payload{}, nil)
	if err == nil {
		err = result.Payload.Decode(&owner)
	}
	return owner, err
}
