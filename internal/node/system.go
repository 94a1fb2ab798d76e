package node

import "time"

// System is the clock, the scheduler and the sockets of a drain or a reload. These procedures
// block, and run outside the event loops. The simulator replaces the System to run them in virtual
// time.
type System interface {
	Now() time.Time
	// Sleep blocks for the duration d, or until the node has closed.
	Sleep(d time.Duration)
	// RunAndWait runs f on an event loop, and blocks until f has run or the node has closed.
	RunAndWait(loop int, f func())

	// StopAcceptingClients closes the listeners for clients, and StopAccepting all of them.
	StopAcceptingClients()
	StopAccepting()
	// ExtendLinger is described at transport.Server.
	ExtendLinger(period time.Duration)
	// Connections returns the number of open connections, including those of links. It omits HTTP
	// connections that have been idle for unusedConnectionTime.
	Connections() int64
	// WatchClosingClients returns a function that reports whether a client still reads or responds.
	WatchClosingClients() (hasActiveClients func() bool)
}

// operatingSystem is the System of a real node.
type operatingSystem struct{ node *Node }

func (operatingSystem) Now() time.Time { return time.Now() }

func (s operatingSystem) Sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-s.node.closed:
	}
}

func (s operatingSystem) RunAndWait(loop int, f func()) {
	s.node.executors[loop].runAndWaitUntil(nil, f)
}
func (s operatingSystem) StopAcceptingClients()             { s.node.server.StopAcceptingClients() }
func (s operatingSystem) StopAccepting()                    { s.node.server.StopAccepting() }
func (s operatingSystem) ExtendLinger(period time.Duration) { s.node.server.ExtendLinger(period) }

func (s operatingSystem) Connections() int64 {
	server := s.node.server
	return server.Stats().Connections - server.IdleHTTPConnections(unusedConnectionTime)
}

func (s operatingSystem) WatchClosingClients() func() bool {
	watch := s.node.server.WatchClosing()
	return func() bool { return watch.HasActiveClients(s.RunAndWait) }
}
