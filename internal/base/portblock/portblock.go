package portblock

import (
	"fmt"
	"net"
	"os"
	"sync"
)

const (
	// The ephemeral range starts at 32768 on Linux, and at 49152 on other systems.
	firstPort     = 12000
	lastPort      = 20999 // the package internal/testing/systems uses the ports above this one
	portsPerBlock = 100   // the number of ports in a block; listening on a block's first port locks it
)

// reservedBlocks contains the blocks that this process has reserved.
var reservedBlocks struct {
	sync.Mutex
	// the listeners that lock the blocks, stored so that the garbage collector does not close them
	locks []net.Listener
	spare []int // the unused ports of the blocks, with the most recently released one last
}

// Take returns a port that is free for both TCP and UDP. It is reserved until [Release] or the end
// of the process.
func Take() (int, error) {
	reservedBlocks.Lock()
	defer reservedBlocks.Unlock()

	for {
		if len(reservedBlocks.spare) == 0 && !reserveNextBlock() {
			return 0, fmt.Errorf("each block of ports from %d to %d is taken: run fewer tests at the same time",
				firstPort, lastPort)
		}

		port := reservedBlocks.spare[0]
		reservedBlocks.spare = reservedBlocks.spare[1:]
		if IsFree(port) {
			return port, nil
		}
	}
}

// Release lets [Take] return a port again.
func Release(port int) {
	reservedBlocks.Lock()
	defer reservedBlocks.Unlock()
	reservedBlocks.spare = append(reservedBlocks.spare, port)
}

// Address returns the host:port of a port.
func Address(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// reserveNextBlock reserves another block, and reports whether one was free. The search starts at
// an offset derived from the process id.
func reserveNextBlock() bool {
	const blocks = (lastPort + 1 - firstPort) / portsPerBlock
	for i := range blocks {
		start := firstPort + (os.Getpid()+i)%blocks*portsPerBlock
		if lock, err := net.Listen("tcp", Address(start)); err == nil {
			reservedBlocks.locks = append(reservedBlocks.locks, lock)
			for port := start + 1; port < start+portsPerBlock; port++ {
				reservedBlocks.spare = append(reservedBlocks.spare, port)
			}
			return true
		}
	}
	return false
}

// IsFree reports whether the port is unused for both TCP and UDP. Other programs may use even the
// ports of a reserved block.
func IsFree(port int) bool {
	stream, err := net.Listen("tcp", Address(port))
	if err != nil {
		return false
	}
	defer stream.Close()

	datagrams, err := net.ListenPacket("udp", Address(port))
	if err != nil {
		return false
	}
	datagrams.Close()
	return true
}
