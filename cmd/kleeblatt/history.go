//go:build !slim

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"

	"kleeblatt/internal/ops/admin"
)

var historyCommand = &command{
	name:         "history",
	argsSynopsis: "[--admin NODE] [--realm REALM] list [PREFIX] | get TOPIC | clear TOPIC",
	summary:      "list, show or delete the event histories of topics",
	help: `
list prints the topics that have stored events on any node, sorted by name, as text unless -o is given. If the list
may be incomplete, the exit status is 1.

get prints the stored events, oldest first, one line of JSON each. If a node that may have further events is absent, it
prints the others, and the exit status is 1.

clear deletes a history with per_topic on all nodes, without notifying subscribers. It fails while a node that may
have events is absent. The text can remain in free pages of store.db and in the files store.db.aside-N. To erase it on
a node, make a backup, stop the node, replace store.db with the backup, and delete those files.
` + nodeSelectionHelp,
}

func init() { historyCommand.run = runHistory }

func runHistory(ctx context.Context, args []string, io stdio) error {
	fs := historyCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, "")
	realm := fs.String("realm", "realm1", "`REALM` of the topic")
	prefix := fs.String("prefix", "", "list the topics that begin with `PREFIX`")
	asJSON := jsonFlag(true)
	asJSON.addFlag(fs)

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) > 0 && args[0] == "list":
		if len(args) > 2 || (len(args) == 2 && *prefix != "") {
			return usageErrorf("specify at most one PREFIX")
		}

		hasFormat := false
		fs.Visit(func(f *flag.Flag) { hasFormat = hasFormat || f.Name == "o" })
		query := url.Values{"realm": {*realm}, "prefix": {*prefix + strings.Join(args[1:], "")}}
		return listHistoryTopics(ctx, &node, io, query, hasFormat && bool(asJSON))
	case len(args) == 0 || (args[0] != "get" && args[0] != "clear"):
		return usageErrorf("specify list, get or clear")
	case len(args) != 2 || args[1] == "" || *prefix != "":
		return usageErrorf("specify one TOPIC")
	}

	query := url.Values{"realm": {*realm}, "topic": {args[1]}}
	if args[0] == "clear" {
		return node.postAndPrint(ctx, io.stdout, "/history/clear", query)
	}

	n, err := node.newClient()
	if err != nil {
		return err
	}
	var h admin.History
	if err := n.fetchLargeJSON(ctx, http.MethodPost, "/history/get", query, &h); err != nil {
		return err
	}

	if err := printHistory(io, h.Events, bool(asJSON)); err != nil {
		return err
	}

	switch {
	case h.HasEvictedEvents:
		io.printErr("warning: events are missing, because they were too large for the history, " +
			"or limits.history_bytes or a smaller limit of the history has evicted them")
	case h.Truncated:
		io.printErr("the topic has had older events, which the limits of its history have displaced")
	case len(h.Events) == 0 && h.Complete:
		io.printErr("the history is empty")
	}

	switch {
	case h.Complete:
		return nil
	case len(h.AbsentNodes) == 0:
		return errors.New("the history may be incomplete, because not every node has responded: retry later")
	}
	return fmt.Errorf("the history may be incomplete, because nodes are absent (%s): "+
		"retry when they are back, or run kleeblatt forget NODE for those that will not return",
		escapeNonGraphic(strings.Join(h.AbsentNodes, ", ")))
}

// fetchLargeJSON decodes a response of the admin API. It does not use the request
// method, because the response can exceed that method's limit, maxResponseBytes.
func (c *adminClient) fetchLargeJSON(ctx context.Context, method, path string, query url.Values, result any) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()

	response, err := c.send(ctx, method, path, query, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if err := json.NewDecoder(response.Body).Decode(result); err != nil {
		return fmt.Errorf("cannot read the node's response: %w", err)
	}
	return nil
}

func printHistory(io stdio, events []admin.HistoryEvent, asJSON bool) error {
	if asJSON || len(events) == 0 {
		for _, e := range events {
			if err := printJSONLine(io, e); err != nil {
				return err
			}
		}
		return nil
	}

	w := tabwriter.NewWriter(io.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "PUBLISHED\tTOPIC\tPUBLISHER\tPAYLOAD")
	for _, e := range events {
		payload := cmp.Or(e.Error, string(e.Args)+" "+string(e.Kwargs))
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", e.Timestamp, escapeNonGraphic(e.Topic),
			escapeNonGraphic(cmp.Or(e.Publisher, "-")), strings.TrimSuffix(payload, " {}"))
	}
	return w.Flush()
}
