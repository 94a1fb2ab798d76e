//go:build !slim

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"kleeblatt/internal/ops/admin"
)

const (
	defaultWaitTimeout = 10 * time.Minute
	waitRetryInterval  = 500 * time.Millisecond
)

var waitCommand = &command{
	name:         "wait",
	argsSynopsis: "[--admin NODE] [--timeout TIME] [--accept-lack-of-capacity]",
	summary:      "wait until it is safe to stop the next node",
	help: `
It is safe when stopping any one node loses no retained event, clear, testament, revocation or history event, and
makes no other node evict or refuse events. Run the command before each step of a rollout or scale-in. It also waits
for NODE itself to start. It prints each obstacle and its remedy. If the time runs out, the exit status is 1.

--accept-lack-of-capacity waives three obstacles: a node would evict or refuse events if another stayed away, a node
will evict events when its headroom ends, or a node has evicted events that it shares with a node whose limit is higher.
` + nodeSelectionHelp,
}

func init() { waitCommand.run = runWait }

func runWait(ctx context.Context, args []string, io stdio) error {
	fs := waitCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")
	timeout := fs.Duration("timeout", defaultWaitTimeout, "maximum `TIME` to wait")
	acceptsLack := fs.Bool("accept-lack-of-capacity", false,
		"succeed although the other nodes would evict or refuse history events")

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) > 0:
		return usageErrorf("unexpected argument %s: wait takes only flags", args[0])
	case *timeout <= 0:
		return usageErrorf("--timeout must be positive")
	}

	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()

	reason := "not all nodes have responded in time"
	for ctx.Err() == nil {
		response, err := node.checkSafeToStop(ctx, *acceptsLack)
		switch {
		case err == nil:
			_, err = io.stdout.Write(response)
			return err
		case errors.As(err, new(noRouteError)), errors.As(err, new(accessError)), errors.As(err, new(*usageError)):
			return err
		case ctx.Err() == nil && err.Error() != reason:
			reason = err.Error()
			io.printErr("waiting: %s", escapeNonGraphic(reason))
		}

		select {
		case <-ctx.Done():
		case <-time.After(waitRetryInterval):
		}
	}
	return fmt.Errorf("it is not safe to stop a node: %s", escapeNonGraphic(reason))
}

func (f *adminAPIFlags) checkSafeToStop(ctx context.Context, acceptsLackOfCapacity bool) ([]byte, error) {
	n, err := f.newClient() // a local node has no socket until it has started
	if err != nil {
		return nil, err
	}

	query := url.Values{admin.AcceptLackOfCapacityParameter: {strconv.FormatBool(acceptsLackOfCapacity)}}
	return n.request(ctx, http.MethodGet, "/safe-to-stop", query)
}
