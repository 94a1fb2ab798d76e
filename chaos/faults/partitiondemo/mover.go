package main

import (
	"context"
	"fmt"
	"slices"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

// remoteProcedure has its only callee in the majority.
const remoteProcedure = "demo.orders"

// connectMover opens the only client that has the URLs of all nodes. It starts beside the
// minority's caller.
func (d *demo) connectMover(ctx context.Context, minority *side) (err error) {
	d.mover, err = client.Dial(ctx, client.Config{
		URLs: systems.Rotate(d.cluster.URLs, minority.senderNode), Realm: "realm1", Serializer: wamp.MsgPack,
		MoveOnDrain: true,
	})
	return err
}

// moverCalls checks that the client with all URLs is on one of the two sides, and that its call of
// remoteProcedure succeeds.
func (d *demo) moverCalls(isInMinority bool) check {
	return func(ctx context.Context) (string, bool) {
		node := slices.Index(d.cluster.URLs, d.mover.URL())
		if node < 0 {
			return "the client with all URLs has no session", false
		}

		state, succeeded := describeRemoteCall(ctx, d.mover)
		return fmt.Sprintf("the client with all URLs is on %s, and %s", nodeName(node), state),
			succeeded && (node < minoritySize) == isInMinority
	}
}

// stayerCalls checks whether the call of remoteProcedure succeeds for a side's caller, which has
// only one URL.
func stayerCalls(s *side, succeeds bool) check {
	return func(ctx context.Context) (string, bool) {
		state, succeeded := describeRemoteCall(ctx, s.sender)
		return fmt.Sprintf("a client with one URL is on %s, and %s", nodeName(s.senderNode), state),
			succeeded == succeeds && s.sender.Err() == nil
	}
}

func describeRemoteCall(ctx context.Context, c *client.Client) (state string, succeeded bool) {
	callee, err := call(ctx, c, remoteProcedure)
	if err != nil {
		return fmt.Sprintf("%s fails: %s", remoteProcedure, describeError(err)), false
	}
	return fmt.Sprintf("%s reaches %s", remoteProcedure, callee), true
}
