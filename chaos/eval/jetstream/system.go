//go:build linux

package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/internal/testing/systems"
)

const (
	nodeCount = 3 // except in the scenes LostZone and Split
	zoneCount = 3

	// silenceTimeout is how long a client of either system stays with a node that does not respond.
	silenceTimeout = 9 * time.Second
	// steadyBufferBytes is the size of all replay buffers or memory streams together, under a
	// steady load.
	steadyBufferBytes = 32 << 20
	// allTopics subscribes to every topic.
	allTopics = -1
)

// system is one product, configured for one run.
type system interface {
	// config returns the command and the files of the nodes, and how to wait for a new cluster.
	config(dataDir string) systems.Config
	// prepare makes a new cluster usable. It may be called again after an error.
	prepare(ctx context.Context) error
	// leaders returns the nodes that lead the stream and the cluster's metadata, or -1 if the
	// system has no leaders.
	leaders(ctx context.Context) (stream, meta int, err error)
	// replicas returns the nodes that store the events, beginning with the leader if there is one.
	replicas(ctx context.Context) ([]int, error)
	// drainSignal starts a graceful shutdown.
	drainSignal() syscall.Signal
	// connect opens a client on the first address. It fails over to the others.
	connect(ctx context.Context, addresses []string) (connection, error)
}

// connection is a client of a system.
type connection interface {
	// publish retries a publication, without creating duplicates, until it is acknowledged or ctx
	// is done.
	publish(ctx context.Context, topic int, id ledger.ID, payload string) ledger.Outcome
	// subscribe delivers the events of a topic, or of allTopics, and resumes after reconnects.
	subscribe(ctx context.Context, topic int, to receiver) error
	// readStored delivers all stored events. The client is connected to node.
	readStored(ctx context.Context, node int, to receiver) error
	// put writes the key, with retries like publish.
	put(ctx context.Context, payload string) ledger.Outcome
	// get delivers the value of the key, if it has one.
	get(ctx context.Context, to receiver) error
	// serve responds to the calls of a procedure, also after reconnects.
	serve(ctx context.Context, procedure string) error
	// call calls a procedure once.
	call(ctx context.Context, procedure string) error
	close()
}

// receiver gets the results of a subscription or a read.
type receiver struct {
	event func(id ledger.ID)
	gap   func(reason string, complete bool)
}

// encodePayload returns a payload of the given size that begins with id, as 16 hexadecimal digits.
func encodePayload(id ledger.ID, size int) string {
	return fmt.Sprintf("%08x%08x", id.Publisher, id.Sequence) + strings.Repeat("x", size-16)
}

// decodePayload returns the id in a payload. For a damaged payload, it returns an id that the
// ledger counts as unexpected.
func decodePayload[T string | []byte](payload T) ledger.ID {
	number, err := strconv.ParseUint(string(payload[:min(len(payload), 16)]), 16, 64)
	if err != nil || len(payload) < 16 {
		return ledger.ID{Publisher: -1}
	}
	return ledger.ID{Publisher: int32(number >> 32), Sequence: int32(number)}
}
