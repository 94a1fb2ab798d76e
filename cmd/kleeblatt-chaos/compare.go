package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"kleeblatt/chaos/compare"
	"kleeblatt/chaos/netlab"
)

const compareUsage = `usage: kleeblatt-chaos compare [--FLAG VALUE]…

Measures kleeblatt beside the null router, the limit of this machine: both get the same loads from "kleeblatt bench", in turn, and what counts
is how much they do per second of their own processor time. The routers have the first processor and the generator has the last one, so let
nothing else run. The exit status is 1 when anything was lost, doubled or out of order.

  kleeblatt-chaos compare --cluster --workers
  kleeblatt-chaos compare --rows 'pairs|calls' --also "mine ws://127.0.0.1:9000/ws ./myrouter --port 9000"

`

// compareRouters measures the tables of chaos/PERFORMANCE.md.
func compareRouters(words []string, out, complaints io.Writer) int {
	o := compare.Options{Rows: regexp.MustCompile(""), Commit: commit(), Progress: complaints}
	var format, page string
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	flags.IntVar(&o.Rounds, "rounds", 9, "each row is measured with each program once in each of `N` rounds")
	flags.DurationVar(&o.Duration, "duration", 1500*time.Millisecond, "measure for this `TIME` in each run")
	flags.BoolVar(&o.Cluster, "cluster", false, "also compare three nodes with one")
	flags.BoolVar(&o.Workers, "workers", false, "also compare two workers on two processors with one")
	flags.BoolVar(&o.Ways, "ways", false, "also compare JSON, CBOR, RawSocket, Unix sockets and TLS with MessagePack over WebSocket")
	flags.BoolVar(&o.Upkeep, "upkeep", false, "also measure what a cluster costs beside its messages: idle nodes and sessions, sessions that come and go, joining, large tables")
	flags.StringVar(&format, "o", "text", "`FORMAT`: text, or json for each run on a line of its own (the tables go to standard error)")
	flags.StringVar(&page, "page", "", "put the tables into this `FILE` as well, each in the place of the one before it")
	flags.Func("rows", "only rows in which this `REGEXP` is found", func(v string) (err error) {
		o.Rows, err = regexp.Compile(v)
		return err
	})
	flags.Func("also", "`\"NAME URL COMMAND…\"` of another WAMP router that lets anonymous clients into realm1; several times for several.\n"+
		"It is started here, on the first processor. {port} in URL and COMMAND is a free port", func(v string) error {
		s, err := compare.Router(v)
		o.Also = append(o.Also, s)
		return err
	})
	if status, ok := parseFlags(flags, words, compareUsage, out, complaints); !ok {
		return status
	}
	var err error
	switch {
	case flags.NArg() > 0:
		err = errors.New("compare takes flags only")
	case o.Rounds < 1 || o.Duration <= 0:
		err = errors.New("--rounds and --duration are above 0")
	case format != "text" && format != "json":
		err = fmt.Errorf("-o %s is neither text nor json", format)
	case page != "" && o.Rows.String() != "":
		err = errors.New("--page needs all rows: leave --rows out")
	}
	if err != nil {
		fmt.Fprintln(complaints, err)
		return 2
	}
	tables := out
	if format == "json" {
		tables = complaints
		lines := json.NewEncoder(out)
		o.Each = func(r compare.Result) { lines.Encode(r) }
	}
	ctx, stop := netlab.Interrupted()
	defer stop()
	var printed strings.Builder
	clean, err := compare.Run(ctx, o, io.MultiWriter(tables, &printed))
	if err == nil && page != "" {
		err = writePage(page, printed.String())
	}
	if err != nil {
		fmt.Fprintln(complaints, err)
	}
	if err != nil || !clean {
		return 1
	}
	return 0
}

// writePage puts the tables into a page that has had some before.
func writePage(file, printed string) error {
	page, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	now, err := compare.WritePage(string(page), printed)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return os.WriteFile(file, []byte(now), 0o644)
}
