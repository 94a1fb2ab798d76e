//go:build !portable

package main

import (
	"context"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/node"
)

const (
	// systemdReportInterval is how often the node sends systemd its status and a watchdog ping.
	systemdReportInterval = 10 * time.Second
	// systemdNotifyTimeout limits the write of one message to systemd.
	systemdNotifyTimeout = time.Second
)

// notifySystemd sends state lines such as "READY=1" to systemd with the sd_notify(3) protocol, if a
// unit with Type=notify started the process. It ignores errors, because the node works even if
// systemd is not listening.
func notifySystemd(states ...string) {
	socket := os.Getenv("NOTIFY_SOCKET") // the path of a Unix socket, or "@" followed by an abstract socket name
	if socket == "" {
		return
	}
	if conn, err := net.Dial("unixgram", socket); err == nil {
		conn.SetWriteDeadline(time.Now().Add(systemdNotifyTimeout))
		conn.Write([]byte(strings.Join(states, "\n")))
		conn.Close()
	}
}

// reportToSystemd notifies systemd when the node accepts clients and when it starts to shut down,
// and periodically sends the cluster's status in between. The caller must call flush before the
// process exits, because a node without peers can stop before the background report has been sent.
func reportToSystemd(ctx context.Context, n *node.Node) (flush func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func() {}
	}

	reportStopping := sync.OnceFunc(func() { notifySystemd("STOPPING=1", "STATUS=The node is shutting down.") })
	go func() {
		reportStatusToSystemd(ctx, n)
		reportStopping()
	}()

	return func() {
		if ctx.Err() != nil {
			reportStopping()
		}
	}
}

// reportStatusToSystemd sends readiness, the cluster's status and watchdog pings until ctx ends. A
// node whose loops are stalled sends nothing, so that the unit's watchdog restarts it.
func reportStatusToSystemd(ctx context.Context, n *node.Node) {
	interval := systemdReportInterval
	if limit, err := strconv.Atoi(os.Getenv("WATCHDOG_USEC")); err == nil && limit > 0 {
		interval = min(interval, time.Duration(limit)*time.Microsecond/2)
	}

	tick := time.NewTicker(interval)
	defer tick.Stop()
	for opened := n.Opened(); ; {
		select {
		case <-ctx.Done():
			return
		case <-opened:
			opened = nil // a nil channel blocks, so readiness is reported only once
			notifySystemd("READY=1", "STATUS=The node is accepting clients.")
		case <-tick.C:
			if n.Live() == nil {
				summary, _ := n.Alarms()
				notifySystemd("WATCHDOG=1", "STATUS="+summary)
			}
		}
	}
}

// notifySystemdOfReload notifies systemd that a configuration reload has begun. The caller must
// call done when the reload ends, which sends READY=1. A node that is still starting sends neither
// message, because systemd would conclude from READY=1 that the node accepts clients.
func notifySystemdOfReload(n *node.Node) (done func()) {
	select {
	case <-n.Opened():
		notifySystemd("RELOADING=1")
		return func() { notifySystemd("READY=1") }
	default:
		return func() {}
	}
}
