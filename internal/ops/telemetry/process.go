package telemetry

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"time"
)

// ProcessMetrics holds the metrics that the OS and the Go runtime report for the node's process.
// Unknown values are 0.
type ProcessMetrics struct {
	CPU           time.Duration // the user and system CPU time of the process
	ResidentBytes uint64
	VirtualBytes  uint64
	Files         uint64 // open file descriptors, including sockets
	FilesMax      uint64 // the limit on open file descriptors

	GoVersion   string
	Goroutines  uint64
	Threads     uint64
	Processors  uint64 // the value of GOMAXPROCS
	HeapBytes   uint64 // the size of the allocated heap objects, including those not yet collected
	MemoryLimit uint64 // the value of GOMEMLIMIT
}

// ReadProcessMetrics returns the metrics of the process. Those that come from /proc are 0 if it is
// unavailable.
func ReadProcessMetrics() ProcessMetrics {
	p := ProcessMetrics{GoVersion: runtime.Version()}
	parseProcStat(&p, readProcFile("stat"))
	p.Files = countOpenFiles()
	p.FilesMax = parseFileLimit(readProcFile("limits"))

	destinations := []*uint64{&p.Goroutines, &p.Threads, &p.Processors, &p.HeapBytes, &p.MemoryLimit}
	runtimeSamples := []metrics.Sample{
		{Name: "/sched/goroutines:goroutines"}, {Name: "/sched/threads/total:threads"},
		{Name: "/sched/gomaxprocs:threads"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/gomemlimit:bytes"},
	}
	metrics.Read(runtimeSamples)
	for i := range runtimeSamples {
		if runtimeSamples[i].Value.Kind() == metrics.KindUint64 {
			*destinations[i] = runtimeSamples[i].Value.Uint64()
		}
	}
	return p
}

// readProcFile returns a file of /proc/self, or "" if it cannot be read.
func readProcFile(name string) string {
	b, _ := os.ReadFile("/proc/self/" + name)
	return string(b)
}

// parseProcStat reads /proc/PID/stat.
func parseProcStat(p *ProcessMetrics, stat string) {
	// The fields are numbered as in proc_pid_stat(5).
	const (
		userTime, systemTime = 14, 15
		virtualBytes         = 23
		residentPages        = 24
		tick                 = time.Second / 100
	)

	// The second field is the program's name in parentheses, and can itself contain spaces and
	// parentheses.
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	field := func(n int) uint64 {
		n -= 3
		if n >= len(fields) {
			return 0
		}
		v, _ := strconv.ParseUint(fields[n], 10, 64)
		return v
	}

	p.CPU = time.Duration(field(userTime)+field(systemTime)) * tick
	p.VirtualBytes = field(virtualBytes)
	p.ResidentBytes = field(residentPages) * uint64(os.Getpagesize())
}

// countOpenFiles counts the open file descriptors.
func countOpenFiles() uint64 {
	const folder = "/proc/self/fd"
	// Since Linux 6.2, the directory's size is the number of open files.
	if info, err := os.Stat(folder); err == nil && info.Size() > 0 {
		return uint64(info.Size())
	}

	f, err := os.Open(folder)
	if err != nil {
		return 0
	}
	defer f.Close()
	names, _ := f.Readdirnames(-1)
	return uint64(len(names))
}

// parseFileLimit returns the soft limit of open files from the text of /proc/PID/limits.
func parseFileLimit(limits string) uint64 {
	_, rest, _ := strings.Cut(limits, "Max open files")
	soft, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	limit, _ := strconv.ParseUint(soft, 10, 64) // "unlimited" gives 0
	return limit
}

// MemoryLimit returns the Go runtime's memory limit, or 0 if there is none.
func MemoryLimit() int64 {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return 0
}

// memoryInUse returns the memory that the runtime has taken from the system and not released.
func memoryInUse() uint64 {
	runtimeSamples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(runtimeSamples)
	return runtimeSamples[0].Value.Uint64() - runtimeSamples[1].Value.Uint64()
}
