//go:build !slim

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"kleeblatt/internal/ops/admin"
)

// listHistoryTopics prints the topics that have a history, page by page.
func listHistoryTopics(ctx context.Context, node *adminAPIFlags, io stdio, query url.Values, asJSON bool) error {
	c, err := node.newClient()
	if err != nil {
		return err
	}

	var listed, shared int
	isComplete := true
	missing := map[string]bool{}
	for {
		var page admin.HistoryTopics
		if err := c.fetchLargeJSON(ctx, http.MethodGet, "/history", query, &page); err != nil {
			return err
		}

		for _, t := range page.Topics {
			if err := printHistoryTopic(io, t, asJSON); err != nil {
				return err
			}
			listed++
			if t.IsShared {
				shared++
			}
		}

		isComplete = isComplete && page.Complete
		for _, m := range page.Missing {
			missing[m.Node+": "+m.Reason] = true
		}

		if page.NextPageAfter <= query.Get("after") {
			break
		}
		query.Set("after", page.NextPageAfter)
	}

	if shared > 0 {
		io.printErr("a history without per_topic, which clear does not affect, has events of %d of these topics",
			shared)
	}
	switch {
	case len(missing) > 0:
		return fmt.Errorf("the list may be incomplete, because nodes are missing (%s): "+
			"retry when they are back or upgraded, or run kleeblatt forget NODE for those that will not return",
			escapeNonGraphic(strings.Join(slices.Sorted(maps.Keys(missing)), "; ")))
	case !isComplete:
		return errors.New("the list may be incomplete, because a node is starting, is out of reach or cannot read " +
			"its store: check kleeblatt status, and retry")
	case listed == 0:
		io.printErr("no matching topic has a history")
	}
	return nil
}

func printHistoryTopic(io stdio, t admin.HistoryTopic, asJSON bool) error {
	if asJSON {
		return printJSONLine(io, t)
	}
	_, err := fmt.Fprintln(io.stdout, escapeNonGraphic(t.Topic))
	return err
}
