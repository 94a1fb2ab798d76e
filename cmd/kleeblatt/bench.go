//go:build !slim

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/wamp"
)

var benchCommand = &command{
	name:         "bench",
	argsSynopsis: "pubsub|rpc|connect|idle [--url URL]… [--realm REALM] [OPTION]… [-o json]",
	summary:      "run a load test against one or more nodes",
	help: `
pubsub   publishers and subscribers                        --publishers --subscribers --topics --ack
rpc      callers, and callees that echo                    --callers --callees --shared
connect  join and leave repeatedly                         --clients
idle     join, wait, then deliver one event to everyone    --sessions --clients

Without --rate, the test measures throughput (closed loop). Each publisher or caller keeps --in-flight messages
in flight, and sends the next when one has reached all receivers or, with --ack, has been acknowledged.
With --rate, the test measures latency (open loop). Messages are sent on schedule even if the router falls
behind, and latency is measured from the scheduled send time.

Counts cover the whole run. Rates and latencies exclude the warm-up. Sessions are distributed over the URLs in
round-robin order. The exit status is 1 if a message was lost, duplicated, reordered or rejected.
`,
}

func init() { benchCommand.run = runBench }

// benchFlags holds the flags of the bench command for all kinds of load test. benchTestsByFlag
// lists the flags that apply to only some kinds.
type benchFlags struct {
	dial                                      dialFlags
	receiverURLs                              repeatedFlag
	pids                                      repeatedFlag
	serializer                                string
	asJSON                                    jsonFlag
	cfg                                       bench.Config
	publishers, subscribers, callers, callees int
}

var benchTestsByFlag = map[string][]string{
	"publishers":   {bench.PubSub},
	"subscribers":  {bench.PubSub},
	"topics":       {bench.PubSub},
	"ack":          {bench.PubSub},
	"callers":      {bench.RPC},
	"callees":      {bench.RPC},
	"shared":       {bench.RPC},
	"payload":      {bench.PubSub, bench.RPC},
	"in-flight":    {bench.PubSub, bench.RPC},
	"receiver-url": {bench.PubSub, bench.RPC},
	"sessions":     {bench.Idle},
	"rate":         {bench.PubSub, bench.RPC, bench.Connect},
	"warmup":       {bench.PubSub, bench.RPC, bench.Connect},
}

func (b *benchFlags) addFlags(fs *flag.FlagSet) {
	b.dial.addFlags(fs)
	c := &b.cfg

	fs.Var(&b.receiverURLs, "receiver-url",
		"`URL` of a node for subscribers and callees; repeatable\n(default: same as --url)")
	fs.Var(&b.pids, "pid",
		"`PID` of a router process whose CPU and memory usage to report; repeatable (Linux only)")

	fs.StringVar(&b.serializer, "serializer", wamp.MsgPack.String(), "serializer `NAME`: json, msgpack or cbor")
	fs.DurationVar(&c.Duration, "duration", 10*time.Second, "`TIME` to measure for, or to wait in the idle test")
	fs.DurationVar(&c.Warmup, "warmup", time.Second, "warm-up `TIME` before the measurement starts")
	fs.Var((*rateFlag)(&c.Rate), "rate",
		"open loop: send a total of `N` messages, calls or joins per second")

	fs.IntVar(&b.publishers, "publishers", 1, "run `N` publishers")
	fs.IntVar(&b.subscribers, "subscribers", 10, "run `N` subscribers")
	fs.IntVar(&c.Topics, "topics", 1, "use `N` topics; publisher i and subscriber i use topic i modulo N")
	fs.BoolVar(&c.Acknowledge, "ack", false,
		"request acknowledgements and also measure their latency")

	fs.IntVar(&b.callers, "callers", 10, "run `N` callers")
	fs.IntVar(&b.callees, "callees", 1, "run `N` callees; caller i calls callee i modulo N")
	fs.BoolVar(&c.SharedRegistration, "shared", false,
		"register one procedure that all callees share, with round-robin invocation")

	fs.IntVar(&c.InFlight, "in-flight", 1, "closed loop: keep `N` messages in flight per publisher or caller")
	fs.IntVar(&c.PayloadBytes, "payload", 128, "size of a message's argument in `BYTES`")
	fs.IntVar(&c.Sessions, "sessions", 1000, "open `N` idle sessions")
	fs.IntVar(&c.Concurrency, "clients", 16, "let `N` sessions join concurrently")
}

func runBench(ctx context.Context, args []string, io stdio) error {
	cfg, asJSON, err := benchConfig(args, io)
	if err != nil {
		return err
	}

	showProgress := isTerminal(io.stderr)
	if showProgress {
		cfg.Progress = func(p bench.Progress) { fmt.Fprintf(unwrapEscaper(io.stderr), "\r\033[K%s", progressLine(p)) }
	}
	rep, err := bench.Run(ctx, cfg)
	if showProgress {
		fmt.Fprint(unwrapEscaper(io.stderr), "\r\033[K")
	}

	switch {
	case err != nil:
		return err
	case bool(asJSON):
		err = printJSONLine(io, rep)
	default:
		_, err = fmt.Fprint(io.stdout, benchTable(rep))
	}

	if err == nil && !rep.Clean() {
		err = errors.New(strings.TrimSuffix("not every message arrived exactly once and in order: "+rep.Problem, ": "))
	}
	return err
}

func benchConfig(args []string, io stdio) (bench.Config, jsonFlag, error) {
	fs := benchCommand.newFlagSet(io)
	var b benchFlags
	b.addFlags(fs)
	b.asJSON.addFlag(fs)

	args, err := parseFlags(fs, args)
	if err != nil {
		return b.cfg, false, err
	}
	if len(args) != 1 {
		return b.cfg, false, usageErrorf("specify a test: pubsub, rpc, connect or idle")
	}

	b.cfg.Flow = args[0]
	if b.cfg.Flow == bench.RPC {
		b.publishers = b.callers
		b.subscribers = b.callees
	}
	b.cfg.Senders = b.publishers
	b.cfg.Receivers = b.subscribers
	if err := b.checkFlagsApplyToTest(fs); err != nil {
		return b.cfg, false, err
	}

	b.dial.urls = splitCommas(b.dial.urls)
	b.receiverURLs = splitCommas(b.receiverURLs)
	b.cfg.Client, err = b.dial.clientConfig()
	if err != nil {
		return b.cfg, false, err
	}

	b.cfg.ReceiverURLs = b.receiverURLs
	for _, u := range b.receiverURLs {
		if err := client.CheckURL(u); err != nil {
			return b.cfg, false, usageErrorf("%v", err)
		}
	}

	if err := b.parsePIDs(); err != nil {
		return b.cfg, false, err
	}

	s, ok := wamp.ParseSerializer(b.serializer)
	if !ok {
		return b.cfg, false, usageErrorf("--serializer %s is not one of json, msgpack, cbor", b.serializer)
	}
	b.cfg.Client.Serializer = s

	if err := b.cfg.Check(); err != nil {
		return b.cfg, false, usageErrorf("%v", err)
	}

	return b.cfg, b.asJSON, nil
}

// checkFlagsApplyToTest returns a usage error if a flag was set that has no effect on the selected
// test, such as --callers for pubsub.
func (b *benchFlags) checkFlagsApplyToTest(fs *flag.FlagSet) (err error) {
	fs.Visit(func(f *flag.Flag) {
		flows, testSpecific := benchTestsByFlag[f.Name]
		if testSpecific && !strings.Contains(" "+strings.Join(flows, " ")+" ", " "+b.cfg.Flow+" ") {
			err = usageErrorf("--%s has no effect on %s", f.Name, b.cfg.Flow)
		}
	})
	return err
}

// parsePIDs parses the values of --pid.
func (b *benchFlags) parsePIDs() error {
	for _, word := range splitCommas(b.pids) {
		pid, err := strconv.Atoi(word)
		if err != nil || pid <= 0 {
			return usageErrorf("--pid %s is not a process ID", word)
		}
		b.cfg.PIDs = append(b.cfg.PIDs, pid)
	}
	return nil
}

func splitCommas(urls []string) (out []string) {
	for _, u := range urls {
		out = append(out, strings.Split(u, ",")...)
	}
	return out
}

func progressLine(p bench.Progress) string {
	line := fmt.Sprintf("%3.0f s  %-10s %s sessions", p.Elapsed.Seconds(), p.Phase, formatThousands(p.Sessions))
	if p.Sent > 0 {
		line += fmt.Sprintf("  sent %s  received %s", formatThousands(p.Sent), formatThousands(p.Received))
	}
	if p.P50 > 0 {
		line += fmt.Sprintf("  p50 %s  p99 %s", bench.FormatDuration(p.P50), bench.FormatDuration(p.P99))
	}
	return line
}

// rateFlag is a number per second, which may end in "/s".
type rateFlag float64

func (r *rateFlag) String() string { return fmt.Sprint(float64(*r)) }

func (r *rateFlag) Set(text string) error {
	rate, err := strconv.ParseFloat(strings.TrimSuffix(text, "/s"), 64)
	if err != nil {
		return errors.New("use a number, such as 500 or 500/s")
	}

	*r = rateFlag(rate)
	return nil
}
