package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"

	"kleeblatt/chaos/baseline"
	"kleeblatt/chaos/compare"
	"kleeblatt/chaos/sim"
)

// version is set by the linker for releases.
var version = "0.4"

const usage = `usage: kleeblatt-chaos COMMAND

Tests and benchmarks kleeblatt. Run "kleeblatt-chaos COMMAND --help" for details.

Fault tests:
  sim        simulate whole clusters deterministically, from seeds
  partition  partition, kill and suspend real nodes (Linux, root)
  continue   check the delivery guarantee with real nodes and clients under faults
  durable    kill all nodes or damage their files, and check durable realms; also their benchmarks
  degrade    emulate a bad network link: 3G, Wi-Fi, satellite, a loose cable

Benchmarks:
  compare    benchmark kleeblatt against the null router, and a cluster against one node (Linux)
  history    benchmark histories per topic, and compare builds of the node (Linux)
  capacity   benchmark nodes with millions of sessions, and a mass failover (Linux)
  null       run a minimal router as a performance baseline (Linux)
  price      count the CPU instructions per message (Linux, valgrind)

Evaluation against Raft:
  evaluate   run all scenarios and generate the report
  run        run one scenario with one system and write its raw results
  report     generate the report from raw results
  node       run a node that replicates its routing table with Raft

Releases:
  image      build a container image without a container engine
  bundle     build the release archives
  version    print the version
`

// commands take the words that follow theirs, and return the exit status.
var commands = map[string]func(words []string, out, complaints io.Writer) int{
	"sim": sim.Command, "partition": partition, "continue": continueTest, "node": baseline.Node, "degrade": degradeLink, "null": nullRouter,
	"compare": compareRouters, "price": priceOf, "run": runCell, "evaluate": evaluate, "report": makeReport, "image": imageArchive,
	"bundle": bundle, "durable": durableTest, "history": historyTest, "capacity": capacityTest,
	clientsCommand: continueClients, compare.GeneratorCommand: compareLoad,
}

func main() { os.Exit(run(os.Args[1:], os.Stdout, os.Stderr)) }

func run(words []string, out, complaints io.Writer) int {
	if len(words) > 0 {
		if command := commands[words[0]]; command != nil {
			return command(words[1:], out, complaints)
		}
	}
	switch {
	case len(words) == 1 && words[0] == "version":
		fmt.Fprintf(out, "kleeblatt-chaos %s (%s, %s/%s)\n", version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
		return 0
	case len(words) == 1 && (words[0] == "help" || words[0] == "--help" || words[0] == "-h"):
		fmt.Fprint(out, usage)
		return 0
	}
	fmt.Fprint(complaints, usage)
	return 2
}

// parseFlags reads a command's flags. Where it is not ok the command is over, with that status: help was asked for, or they are wrong.
func parseFlags(flags *flag.FlagSet, words []string, usage string, out, complaints io.Writer) (status int, ok bool) {
	flags.SetOutput(complaints)
	flags.Usage = func() {} // not for every mistake
	err := flags.Parse(words)
	switch {
	case err == nil:
		return 0, true
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(out, usage)
		flags.SetOutput(out)
		flags.PrintDefaults()
		return 0, false
	}
	return 2, false
}
