package streambench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
)

const (
	roundTrip = 300 * time.Millisecond
	// A transfer must use at least minLineShare of the line, and send at most maxOverhead times its
	// values' bytes.
	minLineShare = 0.7
	maxOverhead  = 1.1
)

// A line is a bottleneck between a client and its node, with the same rate in both directions.
type line struct {
	name           string
	bytesPerSecond int
	// duration is the time that a transfer takes at the full rate.
	duration time.Duration
	// needsCPU is set if the transfers of several clients would compete for the CPU.
	needsCPU bool
}

var (
	lines = []line{
		{name: "40kbit", bytesPerSecond: 5_000, duration: 105 * time.Second},
		{name: "512kbit", bytesPerSecond: 64_000, duration: 60 * time.Second},
		{name: "10Mbit", bytesPerSecond: 1_250_000, duration: 25 * time.Second, needsCPU: true},
	}
	valueSizes = []int{64 << 10, 256 << 10}
)

// benchmarkLines runs the selected transfers, each on a line of its own.
func benchmarkLines(ctx context.Context, s *benchmarkEnv) error {
	var transfers []*transfer
	for _, adapter := range s.Adapters {
		selected := s.selectTransfers(adapter.Name)
		if len(selected) == 0 {
			continue
		}
		driver, err := clientsuite.StartDriver(ctx, adapter, os.Stderr)
		if err != nil {
			return err
		}
		defer driver.Stop()
		for _, t := range selected {
			t.driver = driver
		}
		transfers = append(transfers, selected...)
	}
	if len(transfers) == 0 {
		return errors.New("no transfer is selected: give at least one --adapter, and check --run")
	}
	runTransfers(ctx, transfers)

	missed := 0
	fmt.Fprintf(s.Out, "%-32s %9s %8s %8s %9s\n", "transfer", "values", "time", "of line", "overhead")
	for _, t := range transfers {
		verdict := t.verdict()
		if verdict != "" {
			missed++
		}
		fmt.Fprintf(s.Out, "%-32s %4d/%-4d %6.1f s %6.0f %% %9.3f  %s\n",
			t.name, t.arrived.Load(), t.count, t.elapsed.Seconds(), 100*t.lineShare(), t.overhead(), verdict)
	}
	fmt.Fprintf(s.Out, "%d of %d transfers use %.0f %% of the line or more, with at most %.1f times the bytes\n",
		len(transfers)-missed, len(transfers), 100*minLineShare, maxOverhead)
	return checkGoal(missed == 0)
}

func (e *benchmarkEnv) selectTransfers(client string) (selected []*transfer) {
	for _, l := range lines {
		for _, kind := range []transferKind{download, backlog} {
			for _, size := range valueSizes {
				name := fmt.Sprintf("%s/%s/%s/%dKiB", client, l.name, kind, size>>10)
				if e.Transfers.MatchString(name) {
					count := int(l.duration.Seconds()) * l.bytesPerSecond / size
					selected = append(selected,
						&transfer{name: name, kind: kind, line: l, size: size, count: count, nodeURL: e.nodes.URLs[0]})
				}
			}
		}
	}
	return selected
}

// runTransfers runs all transfers at once, except that the clients take turns on the lines that
// need the CPU. The transfers of one client must be adjacent.
func runTransfers(ctx context.Context, transfers []*transfer) {
	var slow, fast sync.WaitGroup
	for _, t := range transfers {
		if !t.line.needsCPU {
			slow.Go(func() { t.run(ctx) })
		}
	}
	for i, t := range transfers {
		if i > 0 && t.driver != transfers[i-1].driver {
			fast.Wait()
		}
		if t.line.needsCPU {
			fast.Go(func() { t.run(ctx) })
		}
	}
	fast.Wait()
	slow.Wait()
}
