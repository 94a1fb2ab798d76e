package netlab

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/netns"

	"golang.org/x/sys/unix"
)

const (
	// maxFrameBytes exceeds an Ethernet frame at the default MTU. A TAP device has no segmentation
	// offload by default.
	maxFrameBytes = 2048
	// maxFramesInFlight bounds one direction of a cable. Beyond it frames queue in the kernel,
	// which drops the excess.
	maxFramesInFlight = 4096
)

// cable connects a node to the bridge through two TAP devices and delays the frames between them.
// Unlike a TCP proxy it leaves connections as they are, so peers still see a dead node refuse them,
// and unlike netem it needs no kernel module.
type cable struct {
	delay atomic.Int64 // one way, in nanoseconds
}

// plugCable connects a node by a cable, which lasts as long as the process.
func plugCable(node int) (*cable, error) {
	inner := netns.Port(node) + "-node"
	bridgeEnd, err := openTAP(netns.Port(node))
	if err != nil {
		return nil, err
	}
	nodeEnd, err := openTAP(inner)
	if err != nil {
		bridgeEnd.Close()
		return nil, err
	}
	c := new(cable)
	go c.forward(nodeEnd, bridgeEnd)
	go c.forward(bridgeEnd, nodeEnd)
	return c, netns.IP("link set " + inner + " netns " + namespaces.Name(node) + " name eth0")
}

func openTAP(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: links with delay need /dev/net/tun: %w", ErrUnable, err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("creating TAP device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

// forward copies frames in order until src fails.
func (c *cable) forward(dst io.Writer, src io.Reader) {
	type frame struct {
		due   time.Time
		bytes []byte
	}
	inFlight := make(chan frame, maxFramesInFlight)
	defer close(inFlight)
	go func() {
		for f := range inFlight {
			time.Sleep(time.Until(f.due))
			dst.Write(f.bytes) // fails while the device is down, which loses the frame as a real link would
		}
	}()
	for buffer := make([]byte, maxFrameBytes); ; {
		n, err := src.Read(buffer)
		if err != nil {
			return
		}
		inFlight <- frame{time.Now().Add(time.Duration(c.delay.Load())), bytes.Clone(buffer[:n])}
	}
}
