package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"kleeblatt/chaos/continuity"
	"kleeblatt/chaos/netlab"
	"kleeblatt/chaos/systems"
)

const continueUsage = `usage: kleeblatt-chaos continue [--FLAG VALUE]…

Injects faults into real nodes and into Go and JavaScript clients with kept subscriptions, and checks what the applications saw.
The exit status is 0 only if there was no duplicate, no reordering and no unannounced loss, and every scene kept its promise.
--faults needs Linux, root, iproute2, nftables and /dev/net/tun.

`

// clientsCommand is the command of the Go client processes that continue starts. It is not for users.
const clientsCommand = continuity.ClientsCommand

// continueTest tests the delivery guarantee. With --faults it runs itself again inside new namespaces.
func continueTest(words []string, out, complaints io.Writer) int {
	cfg := continuity.Config{Lines: out}
	var summary string
	var without bool
	flags := flag.NewFlagSet("continue", flag.ContinueOnError)
	flags.IntVar(&cfg.Nodes, "nodes", 5, "nodes")
	flags.IntVar(&cfg.Clients, "clients", 200, "subscribers, every second one in JavaScript; 0: only the crowd")
	flags.IntVar(&cfg.Topics, "topics", 100, "topics")
	flags.Float64Var(&cfg.Rate, "rate", 1250, "events per second")
	flags.IntVar(&cfg.Restarts, "restarts", 5, "nodes that are restarted, one after the other")
	flags.IntVar(&cfg.Kills, "kills", 20, "nodes that are killed after that, and started again some seconds later")
	flags.IntVar(&cfg.Faults, "faults", 0, "scenes of mixed faults after that: partitions, black holes, suspended processes and more")
	flags.Func("only", fmt.Sprintf("`KIND`s of those scenes, separated by commas, out of %v", continuity.SceneKinds()), func(v string) error {
		for word := range strings.SplitSeq(v, ",") {
			if !slices.Contains(continuity.SceneKinds(), continuity.SceneKind(word)) {
				return fmt.Errorf("there is no scene %q: use one of %v", word, continuity.SceneKinds())
			}
		}
		cfg.Only = v
		return nil
	})
	flags.DurationVar(&cfg.Longest, "longest", 0, "upper limit for the duration of each fault; 0: none")
	flags.IntVar(&cfg.Crowd, "crowd", 0, "clients that lose their node at the same time after all that")
	flags.Uint64Var(&cfg.Seed, "seed", 1, "what the faults are drawn from")
	flags.BoolVar(&without, "without-keep", false, "clients do not ask the nodes to keep events. Then some have to be missing: the test has to see losses")
	flags.StringVar(&cfg.NodeJS, "node-js", "", "`PROGRAM` of Node.js 22 or newer, or none: all clients are Go's (default $KLEEBLATT_NODE, or node)")
	flags.StringVar(&cfg.Logs, "logs", "", "folder for the nodes' logs; they are kept anyway when something is wrong")
	flags.StringVar(&summary, "json", "", "file for the summary in JSON, instead of the last line")
	if status, ok := parseFlags(flags, words, continueUsage, out, complaints); !ok {
		return status
	}
	if flags.NArg() > 0 || cfg.Nodes < continuity.NodesMin || cfg.Nodes > systems.NodesMax || cfg.Longest < 0 || cfg.Topics < 2 || cfg.Rate <= 0 ||
		min(cfg.Clients, cfg.Restarts, cfg.Kills, cfg.Faults, cfg.Crowd) < 0 {
		fmt.Fprintf(complaints, "continue takes flags only, %d to %d nodes, at least 2 topics, and no number below 0\n", continuity.NodesMin, systems.NodesMax)
		return 2
	}
	ctx, stop := netlab.Interrupted()
	defer stop()
	if cfg.Faults > 0 && !netlab.Inside() {
		status, err := netlab.Enter(ctx, out, complaints)
		if err != nil {
			fmt.Fprintf(complaints, "%v; with --faults 0 (make continue-test FAULTS=0 KILLS=20) restarts and kills run without namespaces\n", err)
			return 1
		}
		return status
	}
	self, err := os.Executable()
	if err != nil {
		fmt.Fprintln(complaints, err)
		return 1
	}
	cfg.Keep, cfg.GoClients, cfg.NodeJS = !without, self, nodeJS(cfg.NodeJS, complaints)
	report, err := continuity.Run(ctx, cfg)
	if report != nil {
		report.Text(out)
		err = errors.Join(err, writeJSON(report, summary, out))
	}
	if err != nil {
		fmt.Fprintln(complaints, err)
	}
	if err != nil || !report.Good() {
		return 1
	}
	return 0
}

// nodeJS finds Node.js where none is named, if it has a WebSocket.
func nodeJS(named string, complaints io.Writer) string {
	switch named {
	case "none":
		return ""
	case "":
	default:
		return named
	}
	if named = os.Getenv("KLEEBLATT_NODE"); named == "" {
		named = "node"
	}
	if err := exec.Command(named, "--eval", "WebSocket").Run(); err != nil {
		fmt.Fprintf(complaints, "all clients are Go's: %s is no Node.js 22 or newer (--node-js names one)\n", named)
		return ""
	}
	return named
}

// continueClients runs one process of Go clients.
func continueClients(_ []string, out, complaints io.Writer) int {
	if err := continuity.RunClients(os.Stdin, out); err != nil {
		fmt.Fprintln(complaints, err)
		return 1
	}
	return 0
}
