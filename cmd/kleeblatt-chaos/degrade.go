package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"kleeblatt/internal/testing/degrade"
	"kleeblatt/internal/testing/task"
)

const degradeUsage = `usage: kleeblatt-chaos degrade --profile NAME --listen A --to B [--listen A --to B]… [--FLAG VALUE]…

Emulates a bad network link. It proxies TCP and UDP from A to B and back, and adds the delay, loss and
outages of the profile. All address pairs share one link. It needs no privileges and works with any program.

To degrade all traffic to a cluster node, make the node advertise the proxy's address, with the same ports:

  kleeblatt serve --gossip 127.0.0.1:7946 --link 127.0.0.1:7947 --advertise 127.0.0.2 --same-host tcp …
  kleeblatt-chaos degrade --profile 3g --listen 127.0.0.2:7946 --to 127.0.0.1:7946 --listen 127.0.0.2:7947 --to 127.0.0.1:7947

The same profile and seed produce the same faults at the same times, and --plan prints that schedule.
Flags such as --delay override the profile.

Profiles:
`

// degradeFlags holds the flags of the degrade command.
type degradeFlags struct {
	profileName              string
	listenAddrs, targetAddrs []string
	seed                     uint64
	runDuration              time.Duration
	printScheduleOnly        bool
	overrides                degrade.Profile // the values of the flags that override the profile's settings
}

func (d *degradeFlags) registerFlags(fs *flag.FlagSet) {
	addListFlag := func(name, help string, dst *[]string) {
		fs.Func(name, help, func(v string) error {
			*dst = append(*dst, v)
			return nil
		})
	}
	fs.StringVar(&d.profileName, "profile", "none", "`NAME` of a profile")
	addListFlag("listen", "`HOST:PORT` to listen on (repeatable)", &d.listenAddrs)
	addListFlag("to", "`HOST:PORT` to forward to, one for each --listen and in the same order", &d.targetAddrs)
	fs.Uint64Var(&d.seed, "seed", 1, "random seed for the faults")
	fs.DurationVar(&d.runDuration, "for", 0, "exit after `DURATION` (default run until interrupted)")
	fs.BoolVar(&d.printScheduleOnly, "plan", false,
		"print the fault schedule for the duration of --for (default 1m) and exit")
	fs.DurationVar(&d.overrides.Delay, "delay", 0, "one-way delay, as a `DURATION`")
	fs.DurationVar(&d.overrides.Jitter, "jitter", 0, "maximum extra delay, as a `DURATION`")
	fs.Float64Var(&d.overrides.Loss, "loss", 0,
		"`FRACTION` of packets to drop, from 0 to 1; TCP data is delayed instead")
	fs.Float64Var(&d.overrides.Duplicate, "duplicate", 0, "`FRACTION` of datagrams to duplicate")
	fs.Float64Var(&d.overrides.Reorder, "reorder", 0, "`FRACTION` of datagrams to reorder")
	fs.DurationVar(&d.overrides.ReorderBy, "reorder-by", 20*time.Millisecond,
		"extra delay of reordered datagrams, as a `DURATION`")
	fs.IntVar(&d.overrides.Bandwidth, "bandwidth", 0, "`BYTES` per second in each direction; 0 means no limit")
}

// options combines the profile with the flags that override it.
func (d *degradeFlags) options(fs *flag.FlagSet) (degrade.Options, error) {
	p, err := degrade.Named(d.profileName)
	if err != nil {
		return degrade.Options{}, err
	}
	fs.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "delay":
			p.Delay = d.overrides.Delay
		case "jitter":
			p.Jitter = d.overrides.Jitter
		case "loss":
			p.Loss = d.overrides.Loss
		case "duplicate":
			p.Duplicate = d.overrides.Duplicate
		case "reorder":
			p.Reorder = d.overrides.Reorder
			p.ReorderBy = max(p.ReorderBy, d.overrides.ReorderBy)
		case "reorder-by":
			p.ReorderBy = d.overrides.ReorderBy
		case "bandwidth":
			p.Bandwidth = d.overrides.Bandwidth
		}
	})
	o := degrade.Options{Profile: p, Seed: d.seed}
	switch {
	case fs.NArg() > 0:
		return o, errors.New("degrade accepts no positional arguments")
	case d.runDuration < 0:
		return o, fmt.Errorf("--for %v must not be negative", d.runDuration)
	case len(d.listenAddrs) != len(d.targetAddrs) || (len(d.listenAddrs) == 0 && !d.printScheduleOnly):
		return o, errors.New("specify at least one --listen, and one --to for each")
	}
	for i := range d.listenAddrs {
		o.Pairs = append(o.Pairs, degrade.Pair{Listen: d.listenAddrs[i], To: d.targetAddrs[i]})
	}
	return o, p.Check()
}

// degradeLink implements the degrade command. It emulates a bad network connection until the
// duration of --for has passed or the process is interrupted.
func degradeLink(ctx context.Context, args []string, out, stderr io.Writer) error {
	var d degradeFlags
	fs := flag.NewFlagSet("degrade", flag.ContinueOnError)
	d.registerFlags(fs)
	usage := degradeUsage
	for _, p := range degrade.Profiles() {
		usage += fmt.Sprintf("  %-11s %s\n", p.Name, p.About)
	}
	if err := parseFlags(fs, args, usage+"\n", out, stderr); err != nil {
		return err
	}
	o, err := d.options(fs)
	if err != nil {
		return exitError{exitStatusUsage, err}
	}
	if d.printScheduleOnly {
		if d.runDuration == 0 {
			d.runDuration = time.Minute
		}
		for _, w := range degrade.Plan(o.Profile, o.Seed, d.runDuration) {
			fmt.Fprintln(out, w)
		}
		return nil
	}
	if d.runDuration > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.runDuration)
		defer cancel()
	}
	proxy, err := degrade.Listen(o)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "profile %s, seed %d\n", o.Profile.Name, o.Seed)
	for i, p := range o.Pairs {
		fmt.Fprintf(out, "  %s to %s\n", proxy.Addr(i), p.To)
	}
	printerDone := make(chan struct{})
	go func() {
		defer close(printerDone)
		printFaults(ctx, o, out)
	}()
	proxy.Serve(ctx)
	<-printerDone
	printLinkStats(out, proxy.Stats())
	return nil
}

// faultScheduleHorizon is how far ahead the fault schedule is computed.
const faultScheduleHorizon = time.Hour

// printFaults prints each scheduled fault when it begins.
func printFaults(ctx context.Context, o degrade.Options, out io.Writer) {
	began := time.Now()
	for _, w := range degrade.Plan(o.Profile, o.Seed, faultScheduleHorizon) {
		if task.Pause(ctx, w.From-time.Since(began)) != nil {
			return
		}
		fmt.Fprintln(out, w)
	}
}

func printLinkStats(out io.Writer, s degrade.Stats) {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "\tconnections\tbytes\tdatagrams\tlost\tduplicated\tdropped by proxy\t")
	for d, x := range s {
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t\n",
			degrade.Direction(d), x.Connections, x.Bytes, x.Datagrams, x.Lost, x.Twice, x.Dropped)
	}
	t.Flush()
}
