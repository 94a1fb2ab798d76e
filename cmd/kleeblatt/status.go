//go:build !slim

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"time"

	"kleeblatt/internal/admin"
)

const (
	defaultAdmin = "127.0.0.1:9090"
	// statusTimeout is how long a node may take to answer.
	statusTimeout = 5 * time.Second
)

var statusCommand = &command{
	name:    "status",
	args:    "[--admin NODE] [-o text|json]",
	summary: "show the status of a node and its cluster",
	help: `
status queries /cluster on a node's admin port. Two nodes have the same routing table if their digests are equal.
The exit status is 1 if the node is not ready, so you can use the command as a health check.
`,
}

func init() { statusCommand.run = runStatus }

func runStatus(ctx context.Context, words []string, io stdio) error {
	fs := statusCommand.flags(io)
	var node nodeFlags
	node.add(fs, defaultAdmin)
	var asJSON jsonFlag
	asJSON.add(fs)
	words, err := parse(fs, words)
	switch {
	case err != nil:
		return err
	case len(words) > 0:
		return usagef("unexpected argument %s: status takes only flags", words[0])
	}
	given := false
	fs.Visit(func(f *flag.Flag) { given = given || f.Name == "admin" })
	answer, err := fetchStatus(ctx, node, given)
	if err != nil {
		return err
	}
	var s admin.Status
	if err := json.Unmarshal(answer, &s); err != nil {
		return fmt.Errorf("the response from %s is not from a kleeblatt node: %w", node.address, err)
	}
	if asJSON {
		_, err = fmt.Fprintf(io.out, "%s\n", bytes.TrimSpace(answer))
	} else {
		err = s.Print(io.out)
	}
	if err == nil && !s.Ready {
		return errToldAlready
	}
	return err
}

// fetchStatus asks the admin address. If none was given and nobody answers at the usual one, it asks the node
// on this machine by its socket.
func fetchStatus(ctx context.Context, node nodeFlags, given bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	n, err := node.node()
	if err != nil {
		return nil, err
	}
	answer, err := n.ask(ctx, http.MethodGet, "/cluster", nil)
	if err == nil || given {
		return answer, err
	}
	node.address = ""
	if n, none := node.node(); none == nil {
		return n.ask(ctx, http.MethodGet, "/cluster", nil)
	}
	return nil, err
}
