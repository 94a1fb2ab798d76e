//go:build !slim

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/wamp"
)

// explainViaAdminAPI prints how a URI is routed, and the presence members, history and retained
// event of the topic with that URI. It needs no WAMP session.
func explainViaAdminAPI(ctx context.Context, io stdio, node adminAPIFlags, realm, uri string, asJSON bool) error {
	n, err := node.newClient()
	if err != nil {
		return err
	}

	query := url.Values{"realm": {realm}, "uri": {uri}}
	routing, err := n.request(ctx, http.MethodGet, "/explain", query)
	if err != nil && strings.Contains(err.Error(), "does not serve realm") {
		return fmt.Errorf("%w: choose another with --realm", err)
	}
	if err != nil {
		return err
	}

	var topic []byte
	if wamp.ValidURI([]byte(uri), wamp.Exact, false) { // a pattern has no state of its own
		topic, err = n.request(ctx, http.MethodGet, "/topic", query)
	}
	if err != nil {
		return err
	}

	routing = bytes.TrimSpace(routing)
	if topic != nil {
		routing = fmt.Appendf(bytes.TrimSuffix(routing, []byte("}")), `,"topic":%s}`, bytes.TrimSpace(topic))
	}
	var e explainResult
	if err := json.Unmarshal(routing, &e); err != nil {
		return fmt.Errorf("the response is not from a kleeblatt node: %w", err)
	}

	if asJSON {
		_, err = fmt.Fprintf(io.stdout, "%s\n", routing)
		return err
	}
	return printExplanation(io.stdout, &e)
}

func printTopic(w *tabwriter.Writer, t *admin.TopicDetail) {
	if len(t.Backends) > 0 {
		fmt.Fprint(w, "\nHTTP backends\n")
	}
	for _, backend := range t.Backends {
		fmt.Fprintf(w, "  %s\n", escapeNonGraphic(backend))
	}

	fmt.Fprintf(w, "\nas a topic\n  members\t%d\n", t.Members)
	if len(t.Histories) == 0 {
		fmt.Fprint(w, "  history\tnone\n")
	}
	for _, h := range t.Histories {
		fmt.Fprintf(w, "  history\tevents: %d, %s, in %s %s",
			h.EventCount, admin.FormatBytes(float64(h.Bytes)), h.Match, escapeNonGraphic(quotePattern(h.Topic)))
		if h.Incomplete {
			fmt.Fprint(w, " (incomplete: a node did not respond)")
		}
		fmt.Fprintln(w)
	}

	printRetainedSummary(w, t.Retained)
}

func printRetainedSummary(w io.Writer, e *admin.RetainedEvent) {
	if e == nil {
		fmt.Fprint(w, "  retained\tnone\n")
		return
	}

	fmt.Fprintf(w, "  retained\t%s, published %s", admin.FormatBytes(float64(e.Size)), e.Timestamp)
	if e.Expires != "" {
		fmt.Fprint(w, ", expires ", e.Expires)
	}
	if e.HasRecipientFilter {
		fmt.Fprint(w, ", only for some subscribers")
	}
	fmt.Fprintln(w)

	if e.Args != nil {
		fmt.Fprintf(w, "  payload\t%s %s\n", escapeNonGraphic(string(e.Args)), escapeNonGraphic(string(e.Kwargs)))
	}
}
