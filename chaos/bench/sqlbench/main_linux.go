package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/stats"
)

const (
	latencyCommits = 400
	meanCommitGap  = 25 * time.Millisecond
	idleTime       = 10 * time.Second
	// measurementTimeout allows for a million rows on a busy machine.
	measurementTimeout = 15 * time.Minute
)

func main() {
	log.SetFlags(0)
	binary := flag.String("binary", "bin/kleeblatt", "`PATH` of kleeblatt")
	rival := flag.String("centrifugo", "bin/centrifugo", "`PATH` of Centrifugo, or empty to leave it out")
	parts := flag.String("parts", "latency,takeover,backlog,million", "the measurements to run")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	all := []system{kleeblatt(*binary)}
	if *rival != "" {
		all = append(all, centrifugo(*rival, false), centrifugo(*rival, true))
	}
	for _, m := range []struct {
		part, goal string
		systems    []system
		nodes      int
		measure    func(*bench) (string, error)
	}{
		{"latency", "p50 50 ms, p99 100 ms, idle 2 %", all, 1, measureLatency},
		{"takeover", "5 s after a crash", all[:1], 3, measureTakeover(syscall.SIGKILL)},
		{"takeover", "5 s after a freeze", all[:1], 3, measureTakeover(syscall.SIGSTOP)},
		{"takeover", "2 s after a shutdown", all[:1], 3, measureTakeover(syscall.SIGTERM)},
		{"backlog", "30,000 rows per CPU-second", all, 1, measureBacklog(100_000)},
		{"million", "linear time, bounded memory", all[:1], 1, measureBacklog(1_000_000)},
	} {
		if !strings.Contains(*parts, m.part) {
			continue
		}
		fmt.Printf("%s (goal: %s)\n", m.part, m.goal)
		for _, s := range m.systems {
			result, err := runBench(ctx, s, m.nodes, m.measure)
			if err != nil {
				log.Fatalf("%s: %v", s.name, err)
			}
			fmt.Printf("  %-36s %s\n", s.name, result)
		}
	}
}

// measureLatency commits single events at random times. Each time includes the commit itself.
func measureLatency(b *bench) (string, error) {
	before := b.cpuTime()
	time.Sleep(idleTime)
	idle := b.cpuTime() - before

	var began []time.Time
	for range latencyCommits {
		time.Sleep(rand.N(2 * meanCommitGap))
		began = append(began, time.Now())
		if err := b.commit(1); err != nil {
			return "", err
		}
	}
	var millis []float64
	for _, at := range began {
		arrival, err := b.await(1)
		if err != nil {
			return "", err
		}
		millis = append(millis, arrival.Sub(at).Seconds()*1e3)
	}
	return fmt.Sprintf("p50 %.0f ms, p99 %.0f ms, idle %.1f %% of a CPU",
		stats.Median(millis), stats.Quantile(millis, 0.99),
		100*idle.Seconds()/idleTime.Seconds()), nil
}

func measureTakeover(fault syscall.Signal) func(*bench) (string, error) {
	return func(b *bench) (string, error) {
		began := time.Now()
		b.nodes[b.holder].Cmd.Process.Signal(fault)
		time.Sleep(200 * time.Millisecond) // a node that shuts down would still relay an immediate event
		if err := b.commit(1); err != nil {
			return "", err
		}
		arrival, err := b.await(1)
		return fmt.Sprintf("%.1f s", arrival.Sub(began).Seconds()), err
	}
}

// measureBacklog counts the CPU time of the server and the database after the commit.
func measureBacklog(rows int) func(*bench) (string, error) {
	return func(b *bench) (string, error) {
		if err := b.commit(rows); err != nil {
			return "", err
		}
		var quarters []float64
		for range 4 {
			before := b.cpuTime()
			if _, err := b.await(rows / 4); err != nil {
				return "", err
			}
			quarters = append(quarters, (b.cpuTime() - before).Seconds())
		}
		peak, err := procfs.Memory(b.nodes[0].PID(), "VmHWM")
		return fmt.Sprintf("%.0f rows per CPU-second, CPU-seconds by quarter %.2f, peak memory %d MiB",
			float64(rows)/stats.Sum(quarters), quarters, peak>>20), err
	}
}
