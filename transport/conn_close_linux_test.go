//go:build !portable

package transport

import (
	"testing"
	"time"

	"github.com/gobwas/ws"
	"golang.org/x/sys/unix"
)

func TestExtendedLingerServesOnlyClientsThatRead(t *testing.T) {
	const queuedBytes = 3 << 20
	for name, test := range map[string]struct {
		extension, readInterval time.Duration
		wantAll                 bool
	}{
		"a slow reader":             {time.Hour, DefaultLinger / 2, true},
		"a client that has stopped": {time.Hour, 3 * DefaultLinger, false},
		"the extension ends":        {2 * DefaultLinger, DefaultLinger / 2, false},
		"no extension":              {0, DefaultLinger / 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCrowd(t)
			client := w.connect(1, 0, 0)[0]
			c := w.connTable.findOpen(client.id)
			w.server.ExtendLinger(test.extension)

			w.Send(client.id, make([]byte, queuedBytes), false)
			w.Close(client.id, DefaultLinger)
			w.flush()

			buf := make([]byte, 256<<10)
			received := 0
			for {
				w.now += int64(test.readInterval)
				w.expireTimers(w.now)

				n, err := unix.Read(client.remote, buf)
				if err != nil {
					t.Fatal(err)
				}
				if n == 0 {
					break
				}

				received += n
				if c.state == stateClosing {
					w.onWritable(c)
				}
			}

			if gotAll := received > queuedBytes; gotAll != test.wantAll {
				t.Errorf("the client has received %d of %d bytes; want all: %v", received, queuedBytes, test.wantAll)
			}
		})
	}
}

// The node must not wait for the EOF of a client that keeps its socket open after its close frame.
func TestCloseFrameReleasesTheConnectionAtOnce(t *testing.T) {
	s := serve(t, Config{Limits: Limits{Linger: 10 * patience}}, nil)
	c := upgrade1(t, s.Addrs()[0], "wamp.2.json")

	c.frame(ws.OpClose, true, ws.NewCloseFrameBody(ws.StatusGoingAway, ""))

	if code, _ := c.closing(); code != ws.StatusGoingAway {
		t.Errorf("the response has the code %d, want %d", code, ws.StatusGoingAway)
	}
	waitFor(t, "the connection is released", func() bool { return s.Stats().Connections == 0 })
}
