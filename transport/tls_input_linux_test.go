//go:build !portable

package transport

import (
	"bytes"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func liveHeapBytes() int {
	runtime.GC() // a second collection empties the pools
	return int(testutil.LiveHeap())
}

func TestIdleTLSConnectionKeepsNoBuffer(t *testing.T) {
	const clients, maxGrowth = 40, 8 << 10 // with a buffer of its own, a connection grows by more than 16 KB
	h := &hooks{}
	ack := []byte("ok")
	h.received = func(c ConnID, _ []byte) { h.l.Send(c, ack, false) }
	s := serve(t, Config{Listeners: []Listener{secured(Listener{URL: "rs://127.0.0.1:0"})}}, h)

	var all []*client
	for range clients + 1 {
		c := connectTLS(t, s.Addrs()[0], &tls.Config{RootCAs: ofClient.RootCAs, DynamicRecordSizingDisabled: true})
		c.rawHello(15, 2)
		all = append(all, c)
	}

	large := rawFrame(0, make([]byte, 60<<10))
	send := func(c *client) {
		c.put(large...)
		c.want(rawFrame(0, ack)...)
	}
	send(all[0]) // allocates the loop's buffers

	before := liveHeapBytes()
	for _, c := range all[1:] {
		send(c)
	}

	if growth := (liveHeapBytes() - before) / clients; growth > maxGrowth {
		t.Errorf("a connection keeps %d bytes after a large message, want at most %d (fields of tls.Conn found: %v)",
			growth, maxGrowth, tlsFieldsFound)
	}
	runtime.KeepAlive(all) // freeing the clients' buffers would hide the growth
	runtime.KeepAlive(large)
}

// heldConn collects its output while hold is set.
type heldConn struct {
	net.Conn
	hold bool
	held []byte
}

func (c *heldConn) Write(p []byte) (int, error) {
	if !c.hold {
		return c.Conn.Write(p)
	}
	c.held = append(c.held, p...)
	return len(p), nil
}

// Connections share the loop's record buffer, so an incomplete record must survive the reads of
// other connections.
func TestInterleavedTLSRecords(t *testing.T) {
	s := serve(t, Config{Listeners: []Listener{secured(Listener{URL: "rs://127.0.0.1:0"})}}, nil)
	source := rand.NewChaCha8([32]byte{1})
	random := rand.New(source)
	message := func(n int) []byte {
		p := make([]byte, n)
		source.Read(p)
		return rawFrame(0, p)
	}

	other := connectTLS(t, s.Addrs()[0], ofClient)
	other.rawHello(15, 2)

	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		nc, err := dialTimeout(s.Addrs()[0])
		if err != nil {
			t.Fatal(err)
		}
		below := &heldConn{Conn: nc}
		c := newClient(t,
			tls.Client(below, &tls.Config{RootCAs: ofClient.RootCAs, ServerName: "127.0.0.1", MaxVersion: version}))
		c.rawHello(15, 2)

		below.hold = true
		for range 10 {
			sent := message(1 + random.IntN(60<<10))
			c.put(sent...)
			for len(below.held) > 0 {
				n := min(1+random.IntN(1<<random.IntN(16)), len(below.held))
				if _, err := nc.Write(below.held[:n]); err != nil {
					t.Fatal(err)
				}
				below.held = below.held[n:]

				between := message(1 + random.IntN(20<<10))
				other.put(between...)
				other.want(between...)
			}

			if !bytes.Equal(c.get(len(sent)), sent) {
				t.Fatalf("%s: the echo differs from the message that was sent in pieces", tls.VersionName(version))
			}
		}
		below.hold = false
	}
}
