//go:build !slim

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

var callCommand = &command{
	name:         "call",
	argsSynopsis: "[--url URL]… [--realm REALM] [--timeout 5s] PROCEDURE [JSON…] [key=JSON…]",
	summary:      "call a procedure and print the result",
	help: payloadArgsHelp + `
call prints the result as {"args":[…],"kwargs":{…}}. If the call fails, it prints the error and its URI to
standard error and exits with status 1.
`,
}

// callTimeout is the default of --timeout.
const callTimeout = 5 * time.Second

// betterNodeTimeout is how long a command that has reached a cut-off node tries its other URLs before
// it makes its request.
const betterNodeTimeout = 2 * time.Second

func init() { callCommand.run = runCall }

func runCall(ctx context.Context, args []string, io stdio) error {
	fs := callCommand.newFlagSet(io)
	dial := dialFlags{failOverOnDrain: true} // only such a client leaves a node that is cut off
	dial.addFlags(fs)
	timeout := fs.Duration("timeout", callTimeout, "how long to wait for the result; 0 waits indefinitely")

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) == 0:
		return usageErrorf("specify the PROCEDURE to call")
	case *timeout < 0:
		return usageErrorf("--timeout cannot be negative")
	}

	// Calls without arguments are common in scripts that are fed through a pipe, so a pipe is no
	// sign of a mistake.
	if lacksPayload(args[1:]) && isUnreadFile(io.stdin) {
		return errInputIgnored
	}
	payload, err := parsePayload(args[1:])
	if err != nil {
		return err
	}

	if *timeout > 0 {
		timeoutErr := fmt.Errorf("%s: no response within %v", wamp.ErrTimeout, *timeout)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, *timeout, timeoutErr)
		defer cancel()
	}

	c, err := dialWithTimeout(ctx, dial)
	if err != nil {
		return err
	}
	defer c.Close()

	r, err := c.Call(ctx, args[0], payload, &client.CallOptions{Timeout: *timeout})
	if err != nil {
		return err
	}

	line, err := newPayloadJSONLine(r.Payload)
	if err != nil {
		return errors.Join(errors.New("the result cannot be represented in JSON"), err)
	}
	return printJSONLine(io, line)
}

// dialWithTimeout connects within connectTimeout, even if ctx has a later deadline.
func dialWithTimeout(ctx context.Context, dial dialFlags) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	cfg, err := dial.clientConfig()
	if err != nil {
		return nil, err
	}
	c, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}

	ctx, cancel = context.WithTimeout(ctx, betterNodeTimeout)
	defer cancel()
	c.AwaitBestNode(ctx)
	return c, nil
}
