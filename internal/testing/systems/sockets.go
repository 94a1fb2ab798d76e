package systems

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The states of connected sockets in /proc/net/tcp and /proc/net/unix.
const (
	tcpEstablished = "01"
	unixConnected  = "03"
)

// linkSockets is the name prefix of the Unix sockets on which kleeblatt nodes
// accept links.
const linkSockets = "@kleeblatt-"

// Links returns the number of link connections between kleeblatt nodes
// according to the kernel. Each is counted once, at the accepting node. It
// works only on Linux, and only if the nodes share this process's network
// namespace.
func (c *Cluster) Links() (n int, err error) {
	tcp, err := os.ReadFile("/proc/net/tcp")
	if err != nil {
		return 0, err
	}
	unix, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		return 0, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, p := range c.nodes {
		if !p.incarnation.Running() {
			continue
		}
		n += accepted(string(tcp), string(unix), c.places[i].link, inodes(p.incarnation.PID()))
	}
	return n, nil
}

// inodes returns the inodes of a process's sockets.
func inodes(pid int) map[string]bool {
	all := map[string]bool{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, f := range files {
		to, _ := os.Readlink(f)
		if inode, ok := strings.CutPrefix(to, "socket:["); ok {
			all[strings.TrimSuffix(inode, "]")] = true
		}
	}
	return all
}

// accepted counts the sockets in own that were accepted on the link port or on
// a link's Unix socket. In /proc/net/tcp, fields 2, 4 and 10 are the local
// address, state and inode. In /proc/net/unix, fields 6, 7 and 8 are the state,
// inode and name.
func accepted(tcp, unix string, port int, own map[string]bool) (n int) {
	at := fmt.Sprintf(":%04X", port)
	for line := range strings.Lines(tcp) {
		if f := strings.Fields(line); len(f) > 9 && strings.HasSuffix(f[1], at) && f[3] == tcpEstablished && own[f[9]] {
			n++
		}
	}
	for line := range strings.Lines(unix) {
		if f := strings.Fields(line); len(f) > 7 && f[5] == unixConnected && own[f[6]] &&
			strings.HasPrefix(f[7], linkSockets) {
			n++
		}
	}
	return n
}
