//go:build !slim

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"kleeblatt/internal/ops/admin"
)

const (
	defaultAdminAddress = "127.0.0.1:9090"
	// statusTimeout is how long a node may take to respond.
	statusTimeout = 5 * time.Second
)

var statusCommand = &command{
	name:         "status",
	argsSynopsis: "[--admin NODE] [-o text|json]",
	summary:      "show the status of a node and its cluster",
	help: `
status queries /cluster on a node's admin port. Two nodes have the same routing table if their digests are equal.
It also lists the obstacles to stopping a node that any node knows of. Only kleeblatt wait proves that there are none.
The exit status is 1 if the node is not ready, so you can use the command as a health check.
`,
}

func init() { statusCommand.run = runStatus }

func runStatus(ctx context.Context, args []string, io stdio) error {
	fs := statusCommand.newFlagSet(io)
	var node adminAPIFlags
	node.addFlags(fs, defaultAdminAddress)
	var asJSON jsonFlag
	asJSON.addFlag(fs)

	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) > 0:
		return usageErrorf("unexpected argument %s: status takes only flags", args[0])
	}

	adminFlagSet := false
	fs.Visit(func(f *flag.Flag) { adminFlagSet = adminFlagSet || f.Name == "admin" })
	response, err := fetchStatus(ctx, node, adminFlagSet)
	if err != nil {
		return err
	}

	var s admin.StatusWithObstacles
	if err := json.Unmarshal(response, &s); err != nil {
		return fmt.Errorf("the response from %s is not from a kleeblatt node: %w", node.address, err)
	}
	if !adminFlagSet { // the output names the node, which must not mislead the user
		if err := checkUnambiguous(s.Node, admin.FindNodeSockets(socketFolders())); err != nil {
			return err
		}
	}

	if asJSON {
		_, err = fmt.Fprintf(io.stdout, "%s\n", bytes.TrimSpace(response))
	} else {
		err = s.Print(io.stdout)
		printObstacles(&s, io)
	}

	if err == nil && !s.Ready {
		return errAlreadyReported
	}
	return err
}

func printObstacles(s *admin.StatusWithObstacles, io stdio) {
	if len(s.Obstacles) > 0 {
		fmt.Fprintln(io.stdout, "\nDo not stop a node now:")
	}
	for _, f := range s.Obstacles {
		fmt.Fprintf(io.stdout, "- %s\n  Next: %s\n", escapeNonGraphic(f.Problem()), escapeNonGraphic(f.Remedy))
	}
}

// fetchStatus requests the cluster status from a node's admin address. If the user gave no --admin
// flag and the default address does not respond, it queries the local node through its Unix socket
// instead.
func fetchStatus(ctx context.Context, node adminAPIFlags, adminFlagSet bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()

	n, err := node.newClient()
	if err != nil {
		return nil, err
	}

	query := url.Values{admin.ObstaclesParameter: {"true"}}
	response, err := n.request(ctx, http.MethodGet, "/cluster", query)
	if err == nil || adminFlagSet {
		return response, err
	}

	node.address = ""
	n, localErr := node.newClient()
	switch {
	case localErr == nil:
		return n.request(ctx, http.MethodGet, "/cluster", query)
	case errors.As(localErr, new(*usageError)): // there are several local nodes
		return nil, localErr
	}
	return nil, err
}
