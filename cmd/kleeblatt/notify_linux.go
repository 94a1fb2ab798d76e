package main

import (
	"context"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/node"
)

const (
	// reportEvery is how often systemd hears how the cluster is, and that the node lives.
	reportEvery = 10 * time.Second
	// tellTime is how long systemd may take to make room for a message.
	tellTime = time.Second
)

// tellSystemd sends a state by the protocol of sd_notify(3), if a unit with Type=notify has started the process.
// It is of no consequence for the node whether somebody listens.
func tellSystemd(states ...string) {
	socket := os.Getenv("NOTIFY_SOCKET") // a path, or @ and an abstract name
	if socket == "" {
		return
	}
	if conn, err := net.Dial("unixgram", socket); err == nil {
		conn.SetWriteDeadline(time.Now().Add(tellTime))
		conn.Write([]byte(strings.Join(states, "\n")))
		conn.Close()
	}
}

// reportToSystemd says when clients are welcome, when the node begins to end, and in between how the cluster
// is. A node whose loops are stuck stays silent, so that the watchdog of its unit restarts it.
func reportToSystemd(ctx context.Context, n *node.Node) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	every := reportEvery
	if limit, err := strconv.Atoi(os.Getenv("WATCHDOG_USEC")); err == nil && limit > 0 {
		every = min(every, time.Duration(limit)*time.Microsecond/2)
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for opened := n.Opened(); ; {
		select {
		case <-ctx.Done():
			tellSystemd("STOPPING=1", "STATUS=The node is shutting down.")
			return
		case <-opened:
			opened = nil // told once
			tellSystemd("READY=1", "STATUS=The node is accepting clients.")
		case <-tick.C:
			if n.Live() == nil {
				summary, _ := n.Alarms()
				tellSystemd("WATCHDOG=1", "STATUS="+summary)
			}
		}
	}
}

// reloadingForSystemd says that the node reads its configuration anew. The caller says by done when that is
// over. A node that still starts says nothing, since READY=1 would mean that it takes clients.
func reloadingForSystemd(n *node.Node) (done func()) {
	select {
	case <-n.Opened():
		tellSystemd("RELOADING=1")
		return func() { tellSystemd("READY=1") }
	default:
		return func() {}
	}
}
