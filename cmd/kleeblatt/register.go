//go:build !slim

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"strings"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// execFailedURI is the error URI that the caller receives if the command fails.
const execFailedURI = "kleeblatt.error.exec_failed"

// execOutputCloseTimeout is how long the register command waits, after an --exec command has ended,
// for its child processes to close the output pipes.
const execOutputCloseTimeout = time.Second

var registerCommand = &command{
	name:         "register",
	argsSynopsis: "[--url URL]… [--realm REALM] [--invoke POLICY] [--force] PROCEDURE (--echo | --exec COMMAND)",
	summary:      "register a procedure that echoes its arguments or runs a command",
	help: `
POLICY is single, roundrobin, random, first or last. When the connection is lost, register connects to the next
URL and takes the procedure over from its previous session. It retries indefinitely. When a node starts to drain,
register moves before the node exits. If the router revokes the registration, register exits with status 1.

If a process dies without closing its connection, the router keeps its registration until it detects the loss.
With --force, a new process takes the procedure over immediately from sessions with the same --authid, and from
sessions with the same role that also used --force. A command that loses its procedure this way exits with
status 1.

--exec runs COMMAND in the shell for each call. It passes the positional arguments as $1, $2, … (strings as they
are, other values as JSON) and {"procedure":…,"args":[…],"kwargs":{…}} on standard input. The standard output is
the result: a JSON value if it is valid JSON, otherwise a string. If the command fails, the caller gets the error
` + execFailedURI + ` with the command's standard error output. Output that is not Unicode text is
also a failure. When the caller cancels the call, register kills the command.
`,
}

func init() { registerCommand.run = runRegister }

var invokePolicies = map[string]wamp.Invoke{
	"single": wamp.Single, "roundrobin": wamp.RoundRobin, "random": wamp.Random, "first": wamp.First, "last": wamp.Last,
}

func runRegister(ctx context.Context, args []string, io stdio) error {
	fs := registerCommand.newFlagSet(io)
	dial := dialFlags{failOverOnDrain: true}
	dial.addLongRunningFlags(fs)
	policy := fs.String("invoke", "single", "invocation `POLICY` for a procedure with several callees")
	force := fs.Bool("force", false, "take the procedure over from an earlier session of the same client")
	echo := fs.Bool("echo", false, "return the arguments of each call as its result")
	shellLine := fs.String("exec", "", "run `COMMAND` for each call and return its output")

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	invoke, ok := invokePolicies[*policy]
	switch {
	case !ok:
		return usageErrorf("--invoke %s is not one of single, roundrobin, random, first, last", *policy)
	case len(args) != 1:
		return usageErrorf("specify one PROCEDURE")
	case *echo == (*shellLine != ""):
		return usageErrorf("specify --echo or --exec COMMAND")
	}

	handler := echoHandler
	if !*echo {
		handler = execHandler(*shellLine)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return stayConnected(ctx, cancel, dial, io, func(c *client.Client) error {
		_, err := c.Register(ctx, args[0], &client.RegisterOptions{Invoke: invoke, ForceReregister: *force}, handler)
		return err
	})
}

func echoHandler(_ context.Context, inv *client.Invocation) (client.Payload, error) {
	return inv.Payload, nil
}

type invocationJSONLine struct {
	Procedure string `json:"procedure"`
	payloadJSONLine
}

// execHandler returns a handler that runs a shell command and responds with its output.
func execHandler(shellLine string) client.Handler {
	return func(ctx context.Context, inv *client.Invocation) (client.Payload, error) {
		cmd, err := commandForInvocation(ctx, shellLine, inv)
		if err != nil {
			return client.Payload{}, err
		}

		var out, stderr bytes.Buffer
		cmd.Stdout = &out
		cmd.Stderr = &stderr
		if err := cmd.Run(); err != nil {
			text := strings.TrimSpace(stderr.String())
			payload := client.Args(err.Error(), text)
			return client.Payload{}, &client.Error{Type: wamp.Invocation, URI: execFailedURI, Payload: payload}
		}
		return payloadFromOutput(out.Bytes())
	}
}

func commandForInvocation(ctx context.Context, shellLine string, inv *client.Invocation) (*exec.Cmd, error) {
	values, err := newPayloadJSONLine(inv.Payload)
	if err != nil {
		return nil, err
	}
	input, err := json.Marshal(invocationJSONLine{inv.Procedure, values})
	if err != nil {
		return nil, err
	}

	args, err := shellArgsFromJSON(values.Args)
	if err != nil {
		return nil, err
	}

	cmd := shellCommand(ctx, shellLine, args...)
	cmd.Stdin = bytes.NewReader(append(input, '\n'))
	return cmd, nil
}

// shellCommand returns a command that runs line in the system's shell. When ctx ends, the shell and
// its child processes are killed.
func shellCommand(ctx context.Context, line string, args ...string) *exec.Cmd {
	cmd := newShell(ctx, line, args)
	cmd.WaitDelay = execOutputCloseTimeout
	killGroupOnCancel(cmd)
	return cmd
}

// shellArgsFromJSON converts a JSON array to command arguments: strings without their quotes, and
// other values as JSON.
func shellArgsFromJSON(list json.RawMessage) ([]string, error) {
	var values []json.RawMessage
	if err := json.Unmarshal(list, &values); err != nil {
		return nil, err
	}

	words := make([]string, len(values))
	for i, v := range values {
		if json.Unmarshal(v, &words[i]) != nil || string(v) == "null" {
			words[i] = string(v)
		}
		if strings.ContainsRune(words[i], 0) {
			return nil, errors.New("an argument with a NUL character cannot be passed to a command")
		}
	}
	return words, nil
}

// payloadFromOutput converts a command's output to a single argument, or to none if the output is
// empty.
func payloadFromOutput(out []byte) (client.Payload, error) {
	text, err := decodeInput(out)
	text = strings.TrimSpace(text)
	switch {
	case err != nil:
		payload := client.Args("the command's output "+err.Error(), "")
		return client.Payload{}, &client.Error{Type: wamp.Invocation, URI: execFailedURI, Payload: payload}
	case text == "":
		return client.Payload{}, nil
	case json.Valid([]byte(text)):
		return client.Args(json.RawMessage(text)), nil
	}
	return client.Args(text), nil
}
