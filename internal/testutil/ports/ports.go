package ports

import (
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
)

const (
	// The ephemeral range starts at 32768 on Linux, and at 49152 on other systems.
	first  = 12000
	last   = 20999 // chaos/systems uses the ports above
	length = 100   // of a block; the first port of each is its lock
)

// held contains the blocks that this process has reserved.
var held struct {
	sync.Mutex
	locks []net.Listener // referenced so that the garbage collector does not close them
	spare []int          // unused ports, the most recently released last
}

// New returns a port on 127.0.0.1 that is free for both TCP and UDP. It is reserved until the test ends.
func New(t testing.TB) int {
	t.Helper()
	held.Lock()
	defer held.Unlock()
	for {
		if len(held.spare) == 0 && !nextBlock() {
			t.Fatalf("each block of ports from %d to %d is taken: too many tests run at the same time", first, last)
		}
		port := held.spare[0]
		held.spare = held.spare[1:]
		if free(port) {
			t.Cleanup(func() {
				held.Lock()
				defer held.Unlock()
				held.spare = append(held.spare, port)
			})
			return port
		}
	}
}

// Address is like New, but returns host:port.
func Address(t testing.TB) string {
	t.Helper()
	return at(New(t))
}

func at(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// nextBlock reserves another block, and reports whether one was free. The search starts at an offset derived from
// the process id.
func nextBlock() bool {
	const blocks = (last + 1 - first) / length
	for i := range blocks {
		start := first + (os.Getpid()+i)%blocks*length
		if lock, err := net.Listen("tcp", at(start)); err == nil {
			held.locks = append(held.locks, lock)
			for port := start + 1; port < start+length; port++ {
				held.spare = append(held.spare, port)
			}
			return true
		}
	}
	return false
}

// free reports whether the port is unused. Other programs do not respect the blocks.
func free(port int) bool {
	stream, err := net.Listen("tcp", at(port))
	if err != nil {
		return false
	}
	defer stream.Close()
	datagrams, err := net.ListenPacket("udp", at(port))
	if err != nil {
		return false
	}
	datagrams.Close()
	return true
}
