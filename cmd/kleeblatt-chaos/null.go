package main

import (
	"flag"
	"fmt"
	"io"

	"kleeblatt/chaos/netlab"
	"kleeblatt/chaos/null"
)

const nullUsage = `usage: kleeblatt-chaos null [--listen URL]

Runs a minimal router as a baseline for "kleeblatt bench". It forwards MessagePack over WebSocket on one
thread. It validates nothing and has no resource limits, so do not expose it to untrusted clients.

  kleeblatt-chaos null --listen ws://127.0.0.1:18080/ws &
  kleeblatt bench pubsub --url ws://127.0.0.1:18080/ws --subscribers 100 --in-flight 64 --pid $!

`

// runNullRouter runs the baseline router for benchmarks until it is interrupted.
func runNullRouter(args []string, out, stderr io.Writer) int {
	flags := flag.NewFlagSet("null", flag.ContinueOnError)
	listen := flags.String("listen", "ws://127.0.0.1:18080/ws", "`URL` to listen on, with an IP address and a port; port 0 picks a free one")
	if status, ok := parseFlags(flags, args, nullUsage, out, stderr); !ok {
		return status
	}
	if flags.NArg() > 0 {
		fmt.Fprintln(stderr, "null accepts no positional arguments")
		return 2
	}
	ctx, stop := netlab.Interrupted()
	defer stop()
	r, err := null.Listen(*listen)
	if err == nil {
		fmt.Fprintf(out, "null router listening on %s\n", r.URL())
		err = r.Serve(ctx)
	}
	if err != nil {
		fmt.Fprintln(stderr, err)
		return 1
	}
	return 0
}
