//go:build !portable

package transport

import (
	"io"
	"os/exec"
	"testing"
)

// On a thin line, the handler must learn that the client reads before its socket becomes writable
// again.
func TestThinLineIsReportedAsSending(t *testing.T) {
	ownNetwork(t)
	ip(t, "link", "set", "lo", "mtu", "1500")
	if out, err := exec.Command("tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", "2mbit", "burst", "4000",
		"latency", "50ms").CombinedOutput(); err != nil {
		t.Skipf("this needs tc and the queueing discipline tbf: %v: %s", err, out)
	}

	h := &hooks{}
	levels := make(chan Level, 1000)
	h.pressure = func(_ ConnID, level Level) { levels <- level }
	h.received = func(c ConnID, _ []byte) { h.l.Send(c, make([]byte, 6<<20), false) }
	c := connect(t, serve(t, Config{}, h).Addrs()[0])
	c.rawHello(15, 2)

	c.put(rawFrame(0, nil)...)
	go io.Copy(io.Discard, c.r)

	if level := recv(t, levels); level != HalfFull {
		t.Fatalf("queueing a large message reported level %d, want HalfFull", level)
	}
	if level := recv(t, levels); level != Sending {
		t.Fatalf("reading over the thin line reported level %d, want Sending", level)
	}
	for recv(t, levels) != Draining {
	}
}
