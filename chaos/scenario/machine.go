package scenario

import (
	"context"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"kleeblatt/chaos/netlab"
	"kleeblatt/chaos/raw"
)

// ThisMachine describes the local machine, as far as the OS reveals it.
func ThisMachine() raw.Machine {
	m := raw.Machine{Processors: countCPUs(), OS: runtime.GOOS + "/" + runtime.GOARCH, Go: runtime.Version()}
	m.Kernel = line("/proc/sys/kernel/osrelease")
	m.Model = field("/proc/cpuinfo", "model name")
	for _, c := range strings.TrimSuffix(field("/proc/meminfo", "MemTotal"), " kB") {
		m.Memory = m.Memory*10 + uint64(c-'0')
	}
	m.Memory <<= 10
	return m
}

// countCPUs returns the number of CPUs in the machine, including those outside
// this process's affinity mask.
func countCPUs() (n int) {
	info, _ := os.ReadFile("/proc/cpuinfo")
	for l := range strings.Lines(string(info)) {
		if strings.HasPrefix(l, "processor") {
			n++
		}
	}
	return max(n, runtime.NumCPU())
}

func line(file string) string {
	text, _ := os.ReadFile(file)
	return strings.TrimSpace(string(text))
}

// idleTime is how long idle samples the machine.
const idleTime = 200 * time.Millisecond

// idle returns the share of the machine's CPU time that is currently idle, in
// percent. ok is false if that is unknown.
func idle(ctx context.Context) (percent float64, ok bool) {
	idle, all := parseCPUTicks(line("/proc/stat"))
	if netlab.Pause(ctx, idleTime) != nil {
		return 0, false
	}
	idleThen, allThen := parseCPUTicks(line("/proc/stat"))
	if allThen <= all {
		return 0, false
	}
	return 100 * (idleThen - idle) / (allThen - all), true
}

// parseCPUTicks parses the first line of /proc/stat. Idle ticks are the sum of
// idle and iowait. The total omits the two guest fields, which user and nice
// already include.
func parseCPUTicks(stat string) (idle, all float64) {
	first, _, _ := strings.Cut(stat, "\n")
	for i, f := range strings.Fields(first) {
		v, _ := strconv.ParseFloat(f, 64)
		switch {
		case i == 4 || i == 5:
			idle += v
			fallthrough
		case i < 9:
			all += v
		}
	}
	return idle, all
}

// field returns the value of the first "name: value" line in a file.
func field(file, name string) string {
	text, _ := os.ReadFile(file)
	for l := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(l, ":"); ok && strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// ownCPU returns the CPU time of this process, from fields 14 and 15 of
// /proc/self/stat, which count ticks of 10 ms.
func ownCPU() (sum time.Duration) {
	stat := line("/proc/self/stat")
	f := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // f[0] is field 3
	for i := 11; i < min(len(f), 13); i++ {
		ticks, _ := strconv.Atoi(f[i])
		sum += time.Duration(ticks) * 10 * time.Millisecond
	}
	return sum
}
