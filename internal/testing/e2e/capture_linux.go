package e2e

import (
	"bytes"
	"encoding/binary"
	"os"
	"sync"
	"syscall"
)

// Capture records the packets between the nodes of a Network.
type Capture struct {
	mu      sync.Mutex
	packets []byte
}

// Capture starts to record the packets that pass the bridge, until the test ends.
func (n *Network) Capture() *Capture {
	n.t.Helper()
	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, syscall.ETH_P_ALL))

	var fd int
	n.AtBridge(func() (err error) {
		const kind = syscall.SOCK_RAW | syscall.SOCK_NONBLOCK | syscall.SOCK_CLOEXEC
		fd, err = syscall.Socket(syscall.AF_PACKET, kind, int(allProtocols))
		return err
	})
	socket := os.NewFile(uintptr(fd), "capture")
	n.t.Cleanup(func() { socket.Close() })

	c := &Capture{}
	go c.record(socket)
	return c
}

func (c *Capture) record(socket *os.File) {
	packet := make([]byte, 128<<10)
	for {
		n, err := socket.Read(packet)
		if err != nil {
			return
		}

		c.mu.Lock()
		c.packets = append(c.packets, packet[:n]...)
		c.mu.Unlock()
	}
}

// Size returns the number of bytes that have been recorded.
func (c *Capture) Size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.packets)
}

// Shows reports whether a recorded packet contains the text.
func (c *Capture) Shows(text string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return bytes.Contains(c.packets, []byte(text))
}
