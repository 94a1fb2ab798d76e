package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/task"
)

// ThisMachine describes the local machine, as far as the OS reveals it.
func ThisMachine() raw.Machine {
	m := raw.Machine{Processors: countCPUs(), OS: runtime.GOOS + "/" + runtime.GOARCH, Go: runtime.Version()}
	m.Kernel = procfs.Read("/proc/sys/kernel/osrelease")
	m.Model = procfs.Field(procfs.Read("/proc/cpuinfo"), "model name")
	m.Memory = procfs.Bytes(procfs.Read("/proc/meminfo"), "MemTotal")
	return m
}

// countCPUs returns the number of CPUs in the machine, including those outside
// this process's affinity mask.
func countCPUs() (n int) {
	for l := range strings.Lines(procfs.Read("/proc/cpuinfo")) {
		if strings.HasPrefix(l, "processor") {
			n++
		}
	}
	return max(n, runtime.NumCPU())
}

// Saturated begins the void reason of a run whose figures show the machine instead of the system.
const Saturated = "the machine was saturated"

var errSaturated = errors.New(Saturated)

const (
	// minIdlePercent is the share of the CPU time that must stay idle. Below it, requests wait for
	// a CPU.
	minIdlePercent = 20
	// maxForeignPercent is the share that other programs may take from a scenario that fills the
	// CPUs by itself.
	maxForeignPercent = 15
)

// cpuUse is a reading of the machine's CPU time, and of the run's part of it.
type cpuUse struct {
	at    time.Time
	ticks procfs.Ticks
	own   time.Duration // of the nodes and clients
}

func (l *lab) readCPUUse() cpuUse {
	use := cpuUse{at: time.Now(), ticks: procfs.ReadTicks(), own: ownCPU()}
	if l.cluster != nil {
		use.own += l.cluster.CPUs()
	}
	return use
}

// checkMachine records the CPU use since an earlier reading, and returns an error if the machine
// was saturated.
func (l *lab) checkMachine(before cpuUse) error {
	after := l.readCPUUse()
	idle, ok := after.ticks.IdleSince(before.ticks)
	if !ok {
		return nil
	}

	cpus := countCPUs()
	own := (after.own - before.own).Seconds() / after.at.Sub(before.at).Seconds() / float64(cpus)
	foreign := max(1-idle-own, 0)
	l.figure("processors idle during the run", 100*idle, "%", cpus)
	l.figure("processors used by other programs and runs", 100*foreign, "%", cpus)

	return saturation(100*idle, 100*foreign, l.cell.Spec().saturates)
}

// IsMachineSaturated samples the machine for a moment, and reports whether runs would be invalid.
func IsMachineSaturated(ctx context.Context) bool {
	before := procfs.ReadTicks()
	task.Pause(ctx, 300*time.Millisecond)
	idle, ok := procfs.ReadTicks().IdleSince(before)
	return ok && 100*idle < minIdlePercent
}

// saturation judges the shares of the machine's CPU time, in percent.
func saturation(idle, foreign float64, loadSaturates bool) error {
	if idle >= minIdlePercent || (loadSaturates && foreign <= maxForeignPercent) {
		return nil
	}
	return fmt.Errorf("%w: %.0f %% of its CPU time was idle, and other programs and runs took %.0f %%",
		errSaturated, idle, foreign)
}

// ownCPU returns the CPU time of this process, or 0 if it is unknown.
func ownCPU() time.Duration {
	used, _ := procfs.CPUTime(os.Getpid())
	return used
}
