//go:build !slim

package main

import (
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"kleeblatt/internal/ops/bench"
)

// benchLabels holds the labels of the result table's rows, for each kind of load test.
var benchLabels = map[string]struct{ sent, received, latency, second string }{
	bench.PubSub:  {"published", "received", "delivery latency", "acknowledgement latency"},
	bench.RPC:     {"called", "completed", "call latency", ""},
	bench.Connect: {"attempted", "joined", "join latency", ""},
	bench.Idle:    {"published", "reached", "join latency", "delivery latency"},
}

// benchTable formats a report as human-readable text.
func benchTable(r *bench.Report) string {
	var out strings.Builder
	w := benchLabels[r.Flow]
	fmt.Fprintf(&out, "%s, %s, %s\n\n", r.Flow, r.Serializer, benchParameters(r))

	t := tabwriter.NewWriter(&out, 0, 0, 2, ' ', tabwriter.AlignRight)
	row := func(name string, n uint64, rate float64) {
		per := ""
		if rate > 0 {
			per = formatThousands(uint64(rate+0.5)) + "/s"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t\n", name, formatThousands(n), per)
	}

	if r.Flow == bench.Idle {
		row("sessions", r.Sessions, r.ReceivedRate)
		row(w.sent, r.Sent, 0)
		row(w.received, r.Received, 0)
	} else {
		row(w.sent, r.Sent, r.SentRate)
		row(w.received, r.Received, r.ReceivedRate)
	}

	row("lost", r.Lost, 0)
	row("out of order", r.OutOfOrder, 0)
	row("duplicates", r.Duplicates, 0)
	for _, x := range []struct {
		name string
		n    uint64
	}{{"failed", r.Failed}, {"no response", r.Unanswered}, {"lost sessions", r.LostSessions}} {
		if x.n > 0 {
			row(x.name, x.n, 0)
		}
	}
	t.Flush()

	out.WriteString("\n")
	fmt.Fprintf(t, "\tp50\tp90\tp99\tp99.9\tmax\t\n")
	writeLatencyRow(t, w.latency, &r.Latency)
	if r.Second != nil {
		writeLatencyRow(t, w.second, r.Second)
	}
	t.Flush()

	out.WriteString("\n" + routerUsageLine(r) + loadGeneratorUsageLine(r))
	return out.String()
}

// benchParameters summarizes the parameters of a run.
func benchParameters(r *bench.Report) string {
	params := []string{strings.Join(r.URLs, " ")}
	if r.Senders > 0 {
		params = append(params, fmt.Sprintf("%d to %d sessions", r.Senders, r.Receivers),
			fmt.Sprintf("%d bytes", r.Payload))
	}
	switch {
	case r.Rate > 0:
		params = append(params, strconv.FormatFloat(r.Rate, 'f', -1, 64)+"/s target rate")
	case r.InFlight > 0:
		params = append(params, fmt.Sprintf("%d in flight", r.InFlight))
	}

	return strings.Join(append(params, fmt.Sprintf("%.3g s", r.Seconds)), ", ")
}

func writeLatencyRow(t *tabwriter.Writer, name string, l *bench.Latency) {
	fmt.Fprintf(t, "%s", name)
	for _, us := range []float64{l.P50, l.P90, l.P99, l.P999, l.Max} {
		fmt.Fprintf(t, "\t%s", bench.FormatMicros(us))
	}
	fmt.Fprint(t, "\t\n")
}

// routerUsageLine reports the CPU and memory usage of the processes given with --pid.
func routerUsageLine(r *bench.Report) string {
	u := r.Routers
	switch {
	case u == nil:
		return ""
	case r.Flow == bench.Idle && r.Sessions > 0:
		return fmt.Sprintf("the router used %.2f s of CPU time and %.1f MB of memory, %.2f KB more per session\n",
			u.CPUSeconds, float64(u.Memory)/1e6, float64(u.Grown)/float64(r.Sessions)/1e3)
	}

	label := benchLabels[r.Flow].received
	if r.Receivers == 0 && r.Flow == bench.PubSub {
		label = "acknowledged"
	}
	return fmt.Sprintf("the router used %.2f s of CPU time (%s %s per CPU second) and %.1f MB of memory\n",
		u.CPUSeconds, formatThousands(uint64(u.PerCPUSecond+0.5)), label, float64(u.Memory)/1e6)
}

func loadGeneratorUsageLine(r *bench.Report) string {
	g := &r.Generator
	line := ""
	if g.Busy >= 0 {
		line = fmt.Sprintf("the load generator used %.0f %% of its %d CPUs\n", 100*g.Busy, g.Processors)
	}
	if r.Bottleneck != "" {
		line += r.Bottleneck + "\n"
	}
	return line
}

// formatThousands formats 1234567 as 1,234,567.
func formatThousands(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
