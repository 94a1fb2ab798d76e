package systems

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kleeblatt/internal/testing/procfs"
)

// clockTick is the unit of CPU times in /proc. USER_HZ is 100 on all
// architectures that Go supports.
const clockTick = 10 * time.Millisecond

// Memory is the total memory use of the running nodes, in bytes. Nodes is the
// number of nodes that were measured.
type Memory struct {
	RSS, PSS uint64
	Nodes    int
}

// Memory returns the memory use of all running nodes and their children. It
// skips processes that exit during the measurement.
func (c *Cluster) Memory() (sum Memory, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for first, group := range c.running {
		var leader uint64
		for _, m := range group {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", m.pid))
			switch {
			case errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH):
				continue
			case err != nil:
				return sum, err
			}
			rss := procfs.Bytes(string(text), "Rss")
			sum.RSS += rss
			sum.PSS += procfs.Bytes(string(text), "Pss")
			if m.pid == first {
				leader = rss
			}
		}
		if leader > 0 {
			sum.Nodes++
		}
	}
	return sum, nil
}

// PIDs returns the PIDs of all running nodes and their children.
func (c *Cluster) PIDs() (all []int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, group := range c.running {
		for _, m := range group {
			all = append(all, m.pid)
		}
	}
	return all
}

// running yields the leader's PID and all group members for each running node.
// The caller must hold mu.
func (c *Cluster) running(yield func(first int, group []member) bool) {
	groups := readGroups()
	for _, p := range c.nodes {
		if p.incarnation.Running() && !yield(p.incarnation.PID(), groups[p.incarnation.PID()]) {
			return
		}
	}
}

// CPU returns the CPU time that node i and its children have used since Start,
// across restarts. It never decreases.
func (c *Cluster) CPU(i int) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[i].used(readGroups())
}

// CPUs returns the total CPU time of all nodes.
func (c *Cluster) CPUs() (sum time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	groups := readGroups()
	for _, p := range c.nodes {
		sum += p.used(groups)
	}
	return sum
}

// used samples and returns the CPU time of all incarnations.
func (p *process) used(groups map[int][]member) time.Duration {
	if p.incarnation.Running() {
		p.cpu = max(p.cpu, times(groups[p.incarnation.PID()]))
	}
	return p.past + p.cpu
}

// member is one process of a group, as read from /proc/PID/stat.
type member struct {
	pid, group int
	cpu        time.Duration // includes reaped children
}

func times(members []member) (sum time.Duration) {
	for _, m := range members {
		sum += m.cpu
	}
	return sum
}

// readGroups returns all processes on the machine, by process group.
func readGroups() map[int][]member {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	groups := map[int][]member{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if m, ok := parseStat(string(text)); err == nil && ok {
			groups[m.group] = append(groups[m.group], m)
		}
	}
	return groups
}

// parseStat parses /proc/PID/stat. The process group is field 5, and utime,
// stime, cutime and cstime are fields 14 to 17. Field 2, the command name, may
// contain spaces and parentheses.
func parseStat(text string) (m member, ok bool) {
	first := strings.IndexByte(text, ' ')
	last := strings.LastIndexByte(text, ')')
	if first < 0 || last < first {
		return m, false
	}
	f := strings.Fields(text[last+1:])
	if len(f) < 15 {
		return m, false
	}
	var err error
	number := func(s string) int {
		n, e := strconv.Atoi(s)
		err = errors.Join(err, e)
		return n
	}
	m.pid, m.group = number(text[:first]), number(f[2])
	for _, ticks := range f[11:15] {
		m.cpu += time.Duration(number(ticks)) * clockTick
	}
	return m, err == nil
}
