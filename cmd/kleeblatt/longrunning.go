//go:build !slim

package main

import (
	"context"
	"errors"

	"kleeblatt/internal/client"
)

// stayConnected connects to a node, calls setup, and stays connected until ctx is done. It returns
// nil if the user interrupts the command, and otherwise the error that ended it.
func stayConnected(
	ctx context.Context,
	cancel context.CancelCauseFunc,
	dial dialFlags,
	io stdio,
	setup func(*client.Client) error,
) error {
	if dial.silenceTimeout <= 0 {
		return usageErrorf("--silence-timeout must be positive, such as 30s")
	}

	cfg, err := dial.clientConfig()
	if err != nil {
		return err
	}
	cfg.WaitForRouter = true
	cfg.Notify = noticePrinter(io, cancel, dial.keepSubscriptions)

	c, err := client.Dial(ctx, cfg)
	if err == nil {
		defer c.Close()
		err = setup(c)
	}
	if err != nil {
		if ctx.Err() != nil {
			return cancelCause(ctx)
		}
		return err
	}

	<-ctx.Done()
	return cancelCause(ctx)
}

// cancelCause returns the cause of ctx's cancellation, or nil for an interrupt.
func cancelCause(ctx context.Context) error {
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// noticePrinter returns a function that prints the client's connection events. That function prints
// a repeated failure only once. With keep, it also prints every gap notice, and
// reports after each reconnect whether events may be missing.
func noticePrinter(io stdio, cancel context.CancelCauseFunc, keep bool) func(client.Notice) {
	printed := map[string]bool{}
	return func(n client.Notice) {
		switch n.Kind {
		case client.Connected:
			clear(printed)
		case client.Lost:
			io.printErr("lost connection to %s: %v", n.URL, n.Err)
		case client.Unreached:
			if text := n.Err.Error(); !printed[text] {
				printed[text] = true
				io.printErr("cannot reach %s", text)
			}
		case client.Subscribed:
			io.printErr("subscribed %s at %s", n.Name, n.URL)
		case client.Registered:
			io.printErr("registered %s at %s", n.Name, n.URL)
		case client.Refused:
			if text := n.Err.Error(); !printed[text] {
				printed[text] = true
				io.printErr("refused %s at %s: %v; retrying", n.Name, n.URL, n.Err)
			}
		case client.Revoked:
			cancel(n.Err)
		case client.Continued, client.Advisory:
			if keep {
				io.printErr("%s", describeRecovery(n))
			}
		}
	}
}

// describeRecovery returns the line that the command sub prints after a reconnect or a gap
// notice.
func describeRecovery(n client.Notice) string {
	text := "at " + n.URL
	if n.PreviousURL != "" {
		text = "reconnected from " + n.PreviousURL + " to " + n.URL
	}
	switch {
	case len(n.TopicsWithGaps) > 0:
		text += ": events may be missing"
	case n.ReplayPending:
		text += ": a node is not accounted for yet; its events or a gap notice will follow"
	case n.PreviousURL != "" && len(n.Gaps) == 0:
		text += ": nothing is missing"
	}

	for _, g := range n.Gaps {
		text += "; " + g.String()
	}
	return text
}
