//go:build !slim

package main

import (
	"bytes"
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
	"unicode"

	"kleeblatt/internal/admin"
)

// The commands by which an operator changes a node, or the cluster by way of a node.

const whichNode = `
Without --admin, the command contacts the current user's local node, if exactly one is running. The node's OS
user and root need no token for a local node.
`

var reloadCommand = &command{
	name:    "reload",
	args:    "[--admin NODE] [--all [-o text|json]]",
	summary: "reload the configuration of a node, or of all nodes",
	help: `
Changes to realms, history, users, roles, jwt, certificates and plugins take effect immediately, as with
kill -HUP. If the new configuration is invalid, the node keeps the current one and the exit status is 1.
It is also 1 if the node has applied the configuration but could not fetch the keys of a token issuer, whose old keys
then stay valid.

With --all, every node reads its own file. The command lists each node's result and the settings that then differ
between nodes. The exit status is 1 if any node failed or did not respond.
` + whichNode,
}

var drainCommand = &command{
	name:    "drain",
	args:    "[--admin NODE]",
	summary: "shut down a node gracefully, as SIGTERM does",
	help: `
The node reports not ready, lets calls in flight finish and disconnects its clients gradually, all within
drain_timeout. Then the process exits. The command returns without waiting for the exit.
` + whichNode,
}

var forgetCommand = &command{
	name:    "forget",
	args:    "[--admin NODE] LOST",
	summary: "remove a permanently lost node from the cluster",
	help: `
All reachable nodes are notified and stop reporting the node LOST as unreachable. Reads of histories no longer report
that they may lack its events. If that node does return, it joins like any other node.
` + whichNode,
}

var sessionsCommand = &command{
	name:    "sessions",
	args:    "[--admin NODE] [-o text|json] [WORD]…",
	summary: "list the sessions of the cluster",
	help: `
A session is listed if every WORD occurs in its ID, authid, role, realm, node, address or transport. The slowest
readers are listed first, then the newest sessions. If the only WORD is a session's ID, its subscriptions,
registrations and last denials follow.
` + whichNode,
}

var endCommand = &command{
	name:    "end",
	args:    "[--admin NODE] [--reason TEXT] SESSION",
	summary: "end a session on any node of the cluster",
	help:    whichNode,
}

func init() {
	reloadCommand.run = runReload
	drainCommand.run = func(ctx context.Context, words []string, io stdio) error {
		return drainCommand.post(ctx, words, io, "/drain", "")
	}
	forgetCommand.run = func(ctx context.Context, words []string, io stdio) error {
		return forgetCommand.post(ctx, words, io, "/forget", "node")
	}
	endCommand.run = runEnd
	sessionsCommand.run = runSessions
}

// post runs a command that is one request. about is the name of its word in the request, "" if it takes none.
func (c *command) post(ctx context.Context, words []string, io stdio, path, about string) error {
	fs := c.flags(io)
	var node nodeFlags
	node.add(fs, "")
	words, err := parse(fs, words)
	query := url.Values{}
	switch {
	case err != nil:
		return err
	case about == "" && len(words) > 0:
		return usagef("unexpected argument %s: %s takes only flags", words[0], c.name)
	case about != "" && len(words) != 1:
		return usagef("specify one %s", about)
	case about != "":
		query.Set(about, words[0])
	}
	return node.tell(ctx, io.out, path, query)
}

func runEnd(ctx context.Context, words []string, io stdio) error {
	fs := endCommand.flags(io)
	var node nodeFlags
	node.add(fs, "")
	reason := fs.String("reason", "", "`TEXT` to send to the client as the reason")
	words, err := parse(fs, words)
	if err != nil {
		return err
	}
	if len(words) != 1 {
		return usagef("specify one session ID")
	}
	if _, err := strconv.ParseUint(words[0], 10, 64); err != nil {
		return usagef("%s is not a session ID: run kleeblatt sessions to list them", words[0])
	}
	return node.tell(ctx, io.out, "/end", url.Values{"session": {words[0]}, "reason": {*reason}})
}

// tell makes a node do something, and prints what it says.
func (f *nodeFlags) tell(ctx context.Context, out io.Writer, path string, query url.Values) error {
	n, err := f.node()
	if err != nil {
		return err
	}
	answer, err := n.ask(ctx, http.MethodPost, path, query)
	if err == nil {
		_, err = out.Write(answer)
	}
	return err
}

func runSessions(ctx context.Context, words []string, io stdio) error {
	fs := sessionsCommand.flags(io)
	var node nodeFlags
	node.add(fs, "")
	var asJSON jsonFlag
	asJSON.add(fs)
	words, err := parse(fs, words)
	if err != nil {
		return err
	}
	n, err := node.node()
	if err != nil {
		return err
	}
	answer, err := n.ask(ctx, http.MethodGet, "/sessions", url.Values{"q": {strings.Join(words, " ")}})
	if err != nil {
		return err
	}
	var s admin.Sessions
	if err := json.Unmarshal(answer, &s); err != nil {
		return fmt.Errorf("the response is not from a kleeblatt node: %w", err)
	}
	var detail *admin.SessionDetail
	if len(words) == 1 && len(s.Sessions) == 1 && words[0] == fmt.Sprint(s.Sessions[0].ID) {
		if detail, err = n.sessionDetail(ctx, words[0]); err != nil {
			io.say("cannot show the session's details: %v", err)
		}
	}
	switch {
	case bool(asJSON) && detail != nil:
		err = json.NewEncoder(io.out).Encode(struct {
			admin.Sessions
			Detail *admin.SessionDetail `json:"detail"`
		}{s, detail})
	case bool(asJSON):
		_, err = fmt.Fprintf(io.out, "%s\n", bytes.TrimSpace(answer))
	default:
		if err = printSessions(io, &s, words); err == nil && detail != nil {
			err = printSessionDetail(io.out, detail)
		}
	}
	if err == nil && s.Missing != "" {
		return errors.New(s.Missing)
	}
	return err
}

func printSessions(io stdio, s *admin.Sessions, words []string) error {
	w := tabwriter.NewWriter(io.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "SESSION\tAUTHID\tROLE\tREALM\tNODE\tADDRESS\tTRANSPORT\tSINCE\tQUEUE (BYTES)")
	for _, x := range s.Sessions {
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\n", x.ID, visible(x.AuthID), visible(x.AuthRole), visible(x.Realm), visible(x.Node),
			visible(x.Address), visible(x.Transport), x.Since.Local().Format(time.DateTime), x.Queue)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	id, notID := strconv.ParseUint(strings.Join(words, " "), 10, 64)
	switch {
	case s.More:
		io.say("the list is truncated: add search words to narrow it down")
	case len(s.Sessions) == 0 && notID == nil && s.Missing == "":
		io.say("no open session has the ID %d: run kleeblatt sessions to list them", id)
	case len(s.Sessions) == 0:
		io.say("no matching sessions")
	}
	return nil
}

// visible is a text of a client's as a terminal may show it: characters that would move the cursor or turn the
// line around are escaped.
func visible(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) }) {
		return strconv.QuoteToGraphic(text)
	}
	return text
}
