package tcpdial

import (
	"fmt"
	"syscall"
)

// ErrRejected is the error of a dial that a firewall has rejected. The peer may be running.
var ErrRejected = fmt.Errorf("a firewall has rejected the connection: %w", syscall.EHOSTUNREACH)
