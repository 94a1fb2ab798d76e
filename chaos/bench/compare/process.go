package compare

import (
	"context"
	"errors"
	"time"

	"kleeblatt/internal/testing/procfs"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/task"
)

// A process is idle if it uses less than idleShare of a CPU during idleWindow.
const (
	idleWindow = 300 * time.Millisecond
	idleShare  = 0.25
)

// process is the id of a router's process.
type process int

// process returns the process of a node. That node and those before it must be running.
func (p startedProgram) process(node int) process {
	if pids := p.PIDs(); node < len(pids) {
		return process(pids[node])
	}
	return -1 // reading its usage fails
}

// cost returns the CPU time that the process uses while f runs.
func (p process) cost(f func() error) (time.Duration, error) {
	if p < 0 {
		return 0, errors.New("the router has exited")
	}
	return cpuTimeDuring([]int{int(p)}, f)
}

// cpuTimeDuring returns the total CPU time that processes use while f runs.
func cpuTimeDuring(pids []int, f func() error) (time.Duration, error) {
	before, err := totalCPUTime(pids)
	if err == nil {
		err = f()
	}
	if err != nil {
		return 0, err
	}
	after, err := totalCPUTime(pids)
	return after - before, err
}

func totalCPUTime(pids []int) (time.Duration, error) {
	used, err := readEach(pids, procfs.CPUTime)
	return stats.Sum(used), err
}

// readEach returns a figure of each process.
func readEach[T any](pids []int, read func(pid int) (T, error)) (values []T, err error) {
	for _, pid := range pids {
		v, err := read(pid)
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}
	return values, nil
}

// awaitIdle waits until the process has finished its background work.
func (p process) awaitIdle(ctx context.Context) error {
	for {
		used, err := p.cost(func() error { return task.Pause(ctx, idleWindow) })
		if err != nil || used.Seconds() < idleShare*idleWindow.Seconds() {
			return err
		}
	}
}

// memory returns a field of the process's status in bytes.
func (p process) memory(field string) (float64, error) {
	n, err := procfs.Memory(int(p), field)
	return float64(n), err
}
