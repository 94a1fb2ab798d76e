package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"

	"kleeblatt/chaos/faults/continuity"
	"kleeblatt/chaos/faults/netlab"
	"kleeblatt/internal/testing/systems"
)

const continueUsage = `usage: kleeblatt-chaos continue [--FLAG VALUE]…

Injects faults into real nodes and into Go, JavaScript and Python clients with kept subscriptions, and checks
what the applications received. The exit status is 0 only if there were no duplicates, reorderings or
unannounced losses, and every scene met its requirement. --faults requires Linux, root, iproute2, nftables
and /dev/net/tun.

`

// goClientsSubcommand is the name of an internal subcommand that runs Go test clients. The continue
// command starts it in child processes.
const goClientsSubcommand = continuity.ClientsCommand

// runContinuityTest implements the continue command, which checks that kept subscriptions survive
// faults without losing events unnoticed. With --faults it re-executes this program inside new
// network namespaces.
func runContinuityTest(ctx context.Context, args []string, out, stderr io.Writer) error {
	cfg := continuity.Config{Lines: out}
	var withoutKeep bool
	flags := flag.NewFlagSet("continue", flag.ContinueOnError)
	summaryFile := addSceneFlags(flags, &cfg)
	flags.IntVar(&cfg.Clients, "clients", 200,
		"number of subscribers, divided among the languages; 0 runs only the --crowd test")
	flags.IntVar(&cfg.Topics, "topics", 100, "number of topics")
	flags.Float64Var(&cfg.Rate, "rate", 1250, "events per second")
	flags.IntVar(&cfg.Restarts, "restarts", 5, "number of nodes in the initial rolling restart")
	flags.IntVar(&cfg.Kills, "kills", 20, "number of kill -9 scenes after that; the node restarts a few seconds later")
	flags.IntVar(&cfg.Faults, "faults", 0,
		"number of mixed fault scenes after that: partitions, black holes, suspended processes and more")
	flags.IntVar(&cfg.Crowd, "crowd", 0, "number of clients in the final mass failover test")
	flags.BoolVar(&withoutKeep, "without-keep", false,
		"subscribe without keep, and pass only if the checker detects lost events")
	flags.StringVar(&cfg.NodeJS, "node-js", "",
		"`PATH` of Node.js 22 or newer, or none to leave out JavaScript clients (default $KLEEBLATT_NODE, or node)")
	flags.StringVar(
		&cfg.Python,
		"python",
		"",
		"`PATH` of a Python that can import kleeblatt, or none to leave out Python clients (default $KLEEBLATT_PYTHON, or python3)",
	)
	if err := parseFlags(flags, args, continueUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() > 0 || cfg.Nodes < continuity.NodesMin || cfg.Nodes > systems.NodesMax || cfg.Longest < 0 ||
		cfg.Topics < 2 || cfg.Rate <= 0 ||
		min(cfg.Clients, cfg.Restarts, cfg.Kills, cfg.Faults, cfg.Crowd) < 0 {
		return usageError(
			"continue needs %d to %d nodes, at least 2 topics and a rate above 0, and accepts no negative numbers or positional arguments",
			continuity.NodesMin,
			systems.NodesMax,
		)
	}
	if cfg.Faults > 0 && !netlab.Inside() {
		status, err := netlab.Enter(ctx, out, stderr)
		if err != nil {
			return fmt.Errorf(
				"%w; with --faults 0, restarts and kills run without namespaces",
				err)
		}
		return exitError{status: status}
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cfg.Keep, cfg.GoClients, cfg.NodeJS = !withoutKeep, self, findNodeJS(cfg.NodeJS, stderr)
	cfg.Python = findPython(cfg.Python, stderr)
	_, err = playScenes(ctx, cfg, *summaryFile, out)
	return err
}

// findNodeJS returns the Node.js command to use, or "" for none. It must support WebSocket.
func findNodeJS(program string, stderr io.Writer) string {
	return findInterpreter(program, cmp.Or(os.Getenv("KLEEBLATT_NODE"), "node"), stderr,
		"leaving out JavaScript clients because %s is not Node.js 22 or newer; set its path with --node-js\n",
		"--eval", "WebSocket")
}

// findPython returns the Python command to use, or "" for none. It must be able to import the
// client and its dependencies.
func findPython(program string, stderr io.Writer) string {
	return findInterpreter(program, cmp.Or(os.Getenv("KLEEBLATT_PYTHON"), "python3"), stderr,
		"leaving out Python clients because %s cannot import kleeblatt; install ./transport/python, or use --python\n",
		"-c", "import kleeblatt, msgpack, websockets")
}

// findInterpreter returns the chosen program, or "" for "none". Without a choice, it returns
// fallback if that runs the arguments of probe, and otherwise prints a warning.
func findInterpreter(chosen, fallback string, stderr io.Writer, warning string, probe ...string) string {
	switch {
	case chosen == "none":
		return ""
	case chosen == "" && exec.Command(fallback, probe...).Run() != nil:
		fmt.Fprintf(stderr, warning, fallback)
		return ""
	}
	return cmp.Or(chosen, fallback)
}

// runContinuityClients is the entry point of a child process that runs Go test clients for the
// continue command.
func runContinuityClients(_ []string, out, _ io.Writer) error {
	return continuity.RunClients(os.Stdin, out)
}
