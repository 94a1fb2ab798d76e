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
	// systemdStopMargin is how much longer than drain_timeout systemd waits for the node's exit. It
	// covers the last commits to a slow disk.
	systemdStopMargin = time.Minute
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

// systemdReporter reports the state of a node to systemd.
type systemdReporter struct {
	node         *node.Node
	drainTimeout time.Duration

	mu         sync.Mutex
	isStopping bool
}

func newSystemdReporter(n *node.Node, drainTimeout time.Duration) *systemdReporter {
	return &systemdReporter{node: n, drainTimeout: drainTimeout}
}

// notify sends states, unless the node has reported its shutdown, which READY=1 would revoke.
func (r *systemdReporter) notify(states ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isStopping {
		notifySystemd(states...)
	}
}

// reportStopping reports the shutdown once, and extends the unit's TimeoutStopSec to cover it.
func (r *systemdReporter) reportStopping() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isStopping {
		timeout := strconv.FormatInt((r.drainTimeout + systemdStopMargin).Microseconds(), 10)
		notifySystemd("STOPPING=1", "EXTEND_TIMEOUT_USEC="+timeout, "STATUS=The node is shutting down.")
	}
	r.isStopping = true
}

// start notifies systemd when the node accepts clients and when it starts to shut down, and
// periodically sends the cluster's status in between. The caller must call flush before the process
// exits, because a node without peers can stop before the background report has been sent.
func (r *systemdReporter) start(ctx context.Context) (flush func()) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func() {}
	}

	go func() {
		r.reportStatus(ctx)
		r.reportStopping()
	}()

	return func() {
		select {
		case <-ctx.Done():
			r.reportStopping()
		case <-r.node.DrainRequested():
			r.reportStopping()
		default:
		}
	}
}

// reportStatus sends readiness, the cluster's status and watchdog pings until the shutdown begins.
// A node whose loops are stalled sends nothing, so that the unit's watchdog restarts it.
func (r *systemdReporter) reportStatus(ctx context.Context) {
	interval := systemdReportInterval
	if limit, err := strconv.Atoi(os.Getenv("WATCHDOG_USEC")); err == nil && limit > 0 {
		interval = min(interval, time.Duration(limit)*time.Microsecond/2)
	}

	tick := time.NewTicker(interval)
	defer tick.Stop()
	for opened := r.node.Opened(); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.node.DrainRequested():
			return
		case <-opened:
			opened = nil // a nil channel blocks, so readiness is reported only once
			r.notify("READY=1", "STATUS=The node is accepting clients.")
		case <-tick.C:
			if r.node.Live() == nil {
				summary, _ := r.node.Alarms()
				r.notify("WATCHDOG=1", "STATUS="+summary)
			}
		}
	}
}

// reportReload notifies systemd that a configuration reload has begun. The caller must
// call done when the reload ends, which sends READY=1. A node that is still starting sends neither
// message, because systemd would conclude from READY=1 that the node accepts clients.
func (r *systemdReporter) reportReload() (done func()) {
	select {
	case <-r.node.Opened():
		r.notify("RELOADING=1")
		return func() { r.notify("READY=1") }
	default:
		return func() {}
	}
}
