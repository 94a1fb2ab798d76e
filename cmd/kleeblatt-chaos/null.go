package main

import (
	"context"
	"flag"
	"fmt"
	"io"

	"kleeblatt/chaos/bench/null"
)

const nullUsage = `usage: kleeblatt-chaos null [--listen URL]

Runs a minimal router as a baseline for "kleeblatt bench". It forwards MessagePack over WebSocket on one
thread. It validates nothing and has no resource limits, so do not expose it to untrusted clients.

  kleeblatt-chaos null --listen ws://127.0.0.1:18080/ws &
  kleeblatt bench pubsub --url ws://127.0.0.1:18080/ws --subscribers 100 --in-flight 64 --pid $!

`

// runNullRouter runs the baseline router for benchmarks until it is interrupted.
func runNullRouter(ctx context.Context, args []string, out, stderr io.Writer) error {
	flags := flag.NewFlagSet("null", flag.ContinueOnError)
	listen := flags.String("listen",
		"ws://127.0.0.1:18080/ws", "`URL` to listen on, with an IP address and a port; port 0 picks a free one")
	if err := parseFlags(flags, args, nullUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return usageError("null accepts no positional arguments")
	}
	r, err := null.Listen(*listen)
	if err == nil {
		fmt.Fprintf(out, "null router listening on %s\n", r.URL())
		err = r.Serve(ctx)
	}
	return err
}
