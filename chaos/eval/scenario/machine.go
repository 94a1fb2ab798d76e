package scenario

import (
	"context"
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

// idleTime is how long idle samples the machine.
const idleTime = 200 * time.Millisecond

// idle returns the share of the machine's CPU time that is currently idle, in
// percent. ok is false if that is unknown.
func idle(ctx context.Context) (percent float64, ok bool) {
	before := procfs.ReadTicks()
	if task.Pause(ctx, idleTime) != nil {
		return 0, false
	}
	share, ok := procfs.ReadTicks().IdleSince(before)
	return 100 * share, ok
}

// ownCPU returns the CPU time of this process, or 0 if it is unknown.
func ownCPU() time.Duration {
	used, _ := procfs.CPUTime(os.Getpid())
	return used
}
