//go:build !slim

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"kleeblatt/internal/base/printable"
	"kleeblatt/internal/ops/admin"
)

// This file contains the commands with which an operator manages a node, or the cluster through a
// node.

const nodeSelectionHelp = `
Without --admin, the command contacts the current user's local node, if exactly one is running. The node's OS
user and root need no token for a local node.
`

var reloadCommand = &command{
	name:         "reload",
	argsSynopsis: "[--admin NODE] [--all [-o text|json]]",
	summary:      "reload the configuration of a node, or of all nodes",
	help: `
Changes to realms, history, users, roles, jwt, certificates and plugins take effect immediately, as with
kill -HUP. If the new configuration is invalid, the node keeps the current one and the exit status is 1.
It is also 1 if the node has applied the configuration but could not fetch the keys of a token issuer, whose old keys
then stay valid.

With --all, every node reads its own file. The command lists each node's result and the settings that then differ
between nodes. The exit status is 1 if any node failed or did not respond.
` + nodeSelectionHelp,
}

var drainCommand = &command{
	name:         "drain",
	argsSynopsis: "[--admin NODE]",
	summary:      "shut down a node gracefully, as SIGTERM does",
	help: `
The node reports not ready, lets calls in flight finish and disconnects its clients gradually, all within
drain_timeout. Then the process exits. The command returns without waiting for the exit.
` + nodeSelectionHelp,
}

var forgetCommand = &command{
	name:         "forget",
	argsSynopsis: "[--admin NODE] LOST",
	summary:      "remove a permanently lost node from the cluster",
	help: `
All reachable nodes are notified and stop reporting the node LOST as unreachable. Reads of histories no longer report
that they may lack its events, and revocations no longer list it. If that node does return, it joins like any
other node.

The command also gives up the events that LOST has failed to hand over, even if that node is running again.

LOST may also be the address of a silent seed, which recheck and revoke then no longer list as unconfirmed.
` + nodeSelectionHelp,
}

var sessionsCommand = &command{
	name:         "sessions",
	argsSynopsis: "[--admin NODE] [-o text|json] [WORD]…",
	summary:      "list the sessions of the cluster",
	help: `
A session is listed if every WORD occurs in its ID, authid, role, realm, node, address, transport or agent. The
slowest readers are listed first, then the newest sessions. If the only WORD is a session's ID, its subscriptions,
registrations and last denials follow.

The agent is the name that a client gives its program. The WORD old-secret finds the sessions that have logged in
with a password or ticket that is no longer the first one of their user.
` + nodeSelectionHelp,
}

var endSessionCommand = &command{
	name:         "end",
	argsSynopsis: "[--admin NODE] [--reason TEXT] SESSION",
	summary:      "end a session on any node of the cluster",
	help:         nodeSelectionHelp,
}

func init() {
	reloadCommand.run = runReload
	drainCommand.run = func(ctx context.Context, args []string, io stdio) error {
		return drainCommand.runPostCommand(ctx, args, io, "/drain", "")
	}
	forgetCommand.run = func(ctx context.Context, args []string, io stdio) error {
		return forgetCommand.runPostCommand(ctx, args, io, "/forget", "node")
	}
	endSessionCommand.run = runEndSession
	sessionsCommand.run = runSessions
}

// runPostCommand runs a command that consists of one POST request to a node's admin API. param
// names the query parameter that carries the command's positional argument, or is "" if the command
// takes no argument.
func (c *command) runPostCommand(ctx context.Context, args []string, io stdio, path, param string) error {
	fs := c.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")

	args, err := parseFlags(fs, args)
	query := url.Values{}
	switch {
	case err != nil:
		return err
	case param == "" && len(args) > 0:
		return usageErrorf("unexpected argument %s: %s takes only flags", args[0], c.name)
	case param != "" && len(args) != 1:
		return usageErrorf("specify one %s", param)
	case param != "":
		query.Set(param, args[0])
	}

	return node.postAndPrint(ctx, io.stdout, path, query)
}

func runEndSession(ctx context.Context, args []string, io stdio) error {
	fs := endSessionCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")
	reason := fs.String("reason", "", "`TEXT` to send to the client as the reason")

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	if len(args) != 1 {
		return usageErrorf("specify one session ID")
	}
	if _, err := strconv.ParseUint(args[0], 10, 64); err != nil {
		return usageErrorf("%s is not a session ID: run kleeblatt sessions to list them", args[0])
	}

	return node.postAndPrint(ctx, io.stdout, "/end", url.Values{"session": {args[0]}, "reason": {*reason}})
}

// postAndPrint sends a POST request to the node and prints the response.
func (f *adminAPIFlags) postAndPrint(ctx context.Context, out io.Writer, path string, query url.Values) error {
	n, err := f.newClient()
	if err != nil {
		return err
	}

	response, err := n.request(ctx, http.MethodPost, path, query)
	if err == nil {
		_, err = out.Write(response)
	}
	return err
}

func runSessions(ctx context.Context, args []string, io stdio) error {
	fs := sessionsCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")
	var asJSON jsonFlag
	asJSON.addFlag(fs)

	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}

	n, err := node.newClient()
	if err != nil {
		return err
	}
	response, err := n.request(ctx, http.MethodGet, "/sessions", url.Values{"q": {strings.Join(args, " ")}})
	if err != nil {
		return err
	}

	var s admin.Sessions
	if err := json.Unmarshal(response, &s); err != nil {
		return fmt.Errorf("the response is not from a kleeblatt node: %w", err)
	}

	var detail *admin.SessionDetail
	if len(args) == 1 && len(s.Sessions) == 1 && args[0] == fmt.Sprint(s.Sessions[0].ID) {
		detail, err = n.fetchSessionDetail(ctx, args[0])
		if err != nil {
			io.printErr("cannot show the session's details: %v", err)
		}
	}

	switch {
	case bool(asJSON) && detail != nil:
		err = json.NewEncoder(io.stdout).Encode(struct {
			admin.Sessions
			Detail *admin.SessionDetail `json:"detail"`
		}{s, detail})
	case bool(asJSON):
		_, err = fmt.Fprintf(io.stdout, "%s\n", bytes.TrimSpace(response))
	default:
		err = printSessions(io, &s, args)
		if err == nil && detail != nil {
			err = printSessionDetail(io.stdout, detail)
		}
	}

	if err == nil && s.MissingNodesError != "" {
		return errors.New(s.MissingNodesError)
	}
	return err
}

func printSessions(io stdio, s *admin.Sessions, searchWords []string) error {
	w := tabwriter.NewWriter(io.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SESSION\tAUTHID\tROLE\tREALM\tNODE\tADDRESS\tTRANSPORT\tSINCE\tQUEUE (BYTES)\tAGENT")
	for _, x := range s.Sessions {
		agent := strings.TrimSpace(cmp.Or(escapeNonGraphic(x.Agent), "-") + "  " + x.SecretNote())
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\n", x.ID, escapeNonGraphic(x.AuthID),
			escapeNonGraphic(x.AuthRole), escapeNonGraphic(x.Realm), escapeNonGraphic(x.Node),
			escapeNonGraphic(x.Address), escapeNonGraphic(x.Transport), x.Since.Local().Format(time.DateTime), x.Queue,
			agent)
	}
	if err := w.Flush(); err != nil {
		return err
	}

	id, parseErr := strconv.ParseUint(strings.Join(searchWords, " "), 10, 64)
	switch {
	case s.HasMore:
		io.printErr("the list is truncated: add search words to narrow it down")
	case len(s.Sessions) == 0 && parseErr == nil && s.MissingNodesError == "":
		io.printErr("no open session has the ID %d: run kleeblatt sessions to list them", id)
	case len(s.Sessions) == 0:
		io.printErr("no matching sessions")
	}
	return nil
}

// escapeNonGraphic makes a client's text safe for a terminal. It escapes characters that would move
// the cursor or reverse the text direction.
func escapeNonGraphic(text string) string {
	if !printable.All(text) {
		return printable.Quoted(text)
	}
	return text
}
