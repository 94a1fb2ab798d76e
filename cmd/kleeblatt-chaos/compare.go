package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"kleeblatt/chaos/bench/compare"
)

const compareUsage = `usage: kleeblatt-chaos compare [--FLAG VALUE]…

Benchmarks kleeblatt against other routers, and a cluster against one node. All get the same
workloads as from "kleeblatt bench", and the result is messages per CPU second of the router. The routers run
on the first CPU and the load generator on the last, so keep the machine otherwise idle. The exit status
is 1 if any message was lost, duplicated or reordered. If nats-server, centrifugo, bun or kleeblatt-floor is installed, it is measured too.
The part node measures nats-server with and without JetStream.
A cluster of Centrifugo also needs redis-server.

The parts of docs/internals/performance.md are app, capacity, connections, node, cluster, workers, transports, recovery, latency, rooms,
overhead, stress and streams. The further part "three" compares three nodes with three of NATS.

With --against, it compares two kleeblatt binaries instead, each with its default number of workers and without the rivals.
It prints their CPU times, latencies and memory, and marks those that are more than a tenth worse in the median.
The parts capacity and workers are left out.

  kleeblatt-chaos compare --parts all --results bin/compare
  kleeblatt-chaos compare --against /tmp/before/kleeblatt --parts app,node,cluster --rounds 7 --duration 1s
  kleeblatt-chaos compare --rows 'pairs|calls' --also "mine ws://127.0.0.1:9000/ws ./myrouter --port 9000"

`

// compareRouters implements the compare command, which runs the benchmarks whose results appear in
// docs/internals/performance.md.
func compareRouters(ctx context.Context, args []string, out, stderr io.Writer) error {
	o := compare.Options{Rows: regexp.MustCompile(""), Commit: buildRevision(), Progress: stderr}
	var format string
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	flags.IntVar(&o.Rounds, "rounds", 9, "run each workload `N` times with each program")
	flags.DurationVar(&o.Duration, "duration", 1500*time.Millisecond, "`DURATION` of each run")
	flags.Func("parts", "run the parts with these comma-separated `NAMES`, or all (default node)",
		func(v string) error {
			o.Parts = append(o.Parts, strings.Split(v, ",")...)
			return nil
		})
	flags.StringVar(&o.Results, "results", "", "save raw results in `DIR`, and skip the rounds that it already has")
	flags.Float64Var(&o.Scale, "scale", 1,
		"multiply the client and subscription counts of the large experiments by `FACTOR`, for a quick trial")
	flags.StringVar(&o.Program,
		"program", "", "`PATH` of the kleeblatt to measure (default: the one beside this program)")
	flags.StringVar(&o.Against, "against", "", "compare with the kleeblatt at `PATH` instead of the rivals")
	flags.IntVar(&o.Port, "port", 0,
		"use free ports from `PORT` upwards, below 31000 (default: derived from the process id)")
	flags.StringVar(&format,
		"o", "text", "output `FORMAT`: text, or json for one line per run (the tables then go to standard error)")
	flags.Func("rows", "run only the workloads that match `REGEXP`", func(v string) (err error) {
		o.Rows, err = regexp.Compile(v)
		return err
	})
	flags.Func("also",
		"`\"NAME URL COMMAND…\"` of another WAMP router that accepts anonymous clients in realm1 (repeatable).\n"+
			"COMMAND runs on the first CPU. {port} in URL and COMMAND is replaced with a free port",
		func(v string) error {
			s, err := compare.Router(v)
			o.Also = append(o.Also, s)
			return err
		})
	if err := parseFlags(flags, args, compareUsage, out, stderr); err != nil {
		return err
	}
	var err error
	switch {
	case flags.NArg() > 0:
		err = errors.New("compare accepts no positional arguments")
	case o.Rounds < 1 || o.Duration <= 0:
		err = errors.New("--rounds and --duration must be greater than 0")
	case !(o.Scale > 0 && o.Scale <= 1):
		err = errors.New("--scale must be greater than 0 and at most 1")
	case format != "text" && format != "json":
		err = fmt.Errorf("unknown format -o %s: use text or json", format)
	}
	if err != nil {
		return exitError{exitStatusUsage, err}
	}
	tableOutput := out
	if format == "json" {
		tableOutput = stderr
		jsonEncoder := json.NewEncoder(out)
		o.Each = func(r compare.Result) { jsonEncoder.Encode(r) }
	}
	noDeliveryErrors, err := compare.Run(ctx, o, tableOutput)
	if err == nil && !noDeliveryErrors {
		return errReported
	}
	return err
}

// runLoadGenerator runs the load generator of compareRouters, in a process of its own.
func runLoadGenerator(ctx context.Context, _ []string, out, _ io.Writer) error {
	return compare.Generate(ctx, os.Stdin, out)
}
