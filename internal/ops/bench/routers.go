package bench

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"
)

// clockTick is the unit of CPU times in /proc: USER_HZ, 100 on all architectures that Go runs on.
const clockTick = 10 * time.Millisecond

// RouterUsage is the total resource usage of the router processes during the measured period.
type RouterUsage struct {
	CPUSeconds float64 `json:"cpu_seconds"`
	// the events, results or opened sessions per second of the routers' CPU time
	PerCPUSecond float64 `json:"per_cpu_second"`
	// the routers' resident memory in bytes after the measured period, or after the wait of the
	// Idle test
	Memory int64 `json:"memory_bytes"`
	// the growth of the routers' resident memory since the measured period began, in bytes
	Grown int64 `json:"grown_bytes"`
}

// processUsage is the CPU time and resident memory of some processes.
type processUsage struct {
	cpuTime       time.Duration
	residentBytes int64
}

func (u processUsage) minus(v processUsage) processUsage {
	return processUsage{u.cpuTime - v.cpuTime, u.residentBytes - v.residentBytes}
}

// readProcessUsage returns the total usage of the processes, or an error if one has exited. It
// reads /proc, so it needs Linux.
func readProcessUsage(pids []int) (total processUsage, err error) {
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return total, fmt.Errorf("router process: %w", err)
		}
		u, err := parseProcStat(text)
		if err != nil {
			return total, fmt.Errorf("/proc/%d/stat: %w", pid, err)
		}
		total.cpuTime += u.cpuTime
		total.residentBytes += u.residentBytes
	}
	return total, nil
}

// parseProcStat reads utime, stime and rss, the 14th, 15th and 24th field of a process's stat file.
// The second field is the name, in parentheses, and may contain any character.
func parseProcStat(text []byte) (u processUsage, err error) {
	const thirdToUtime, thirdToRSS = 14 - 3, 24 - 3
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
	if len(fields) <= thirdToRSS {
		return u, fmt.Errorf("only %d fields after the process name", len(fields))
	}

	var n [3]int64
	for i, at := range []int{thirdToUtime, thirdToUtime + 1, thirdToRSS} {
		n[i], err = strconv.ParseInt(string(fields[at]), 10, 64)
		if err != nil {
			return u, err
		}
	}

	return processUsage{
		cpuTime:       time.Duration(n[0]+n[1]) * clockTick,
		residentBytes: n[2] * int64(os.Getpagesize()),
	}, nil
}

// beginMeasuring and endMeasuring sample the resource usage at the start and end of the measured
// period.
func (r *run) beginMeasuring() {
	r.loadMonitor.beginMeasuring()
	r.routerUsage, r.routerUsageErr = readProcessUsage(r.cfg.PIDs)
	if r.routerUsageErr != nil {
		r.recordFirstError(r.routerUsageErr)
	}
}

func (r *run) endMeasuring() {
	r.loadMonitor.endMeasuring()
	now, err := readProcessUsage(r.cfg.PIDs)
	if err != nil && r.routerUsageErr == nil {
		r.routerUsageErr = err
		r.recordFirstError(err)
	}

	r.routerResidentBytes = now.residentBytes
	r.routerUsage = now.minus(r.routerUsage)
}

// resampleMemory measures the routers' memory again, so that the report shows the cost of idle
// sessions and not that of opening them.
func (r *run) resampleMemory() {
	if now, err := readProcessUsage(r.cfg.PIDs); err == nil {
		r.routerUsage.residentBytes += now.residentBytes - r.routerResidentBytes
		r.routerResidentBytes = now.residentBytes
	}
}

// routerUsageReport returns the usage of the router processes, or nil if it was not requested or is
// unknown. rate is the throughput per second of wall time.
func (r *run) routerUsageReport(rate, seconds float64) *RouterUsage {
	if len(r.cfg.PIDs) == 0 || r.routerUsageErr != nil {
		return nil
	}

	u := &RouterUsage{
		CPUSeconds: r.routerUsage.cpuTime.Seconds(),
		Memory:     r.routerResidentBytes,
		Grown:      r.routerUsage.residentBytes,
	}
	if u.CPUSeconds > 0 {
		u.PerCPUSecond = rate * seconds / u.CPUSeconds
	}
	return u
}
