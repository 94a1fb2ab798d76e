package worker

import (
	"strings"
	"testing"

	"kleeblatt/internal/auth"
)

func TestLargeHeadersShareABudget(t *testing.T) {
	var l loginState
	l.init(&Limits{})
	large := strings.Repeat("x", 32<<10)
	small := strings.Repeat("x", maxSmallHeaderBytes)
	fitting := uint32(maxLargeHeaderBytes / len(large))
	for range 2 { // the second round fits only if the first has released everything
		for slot := range fitting + 1 {
			l.channels.add(slot, &auth.Channel{Headers: large})
			if c := l.channels.get(slot); c.HeadersDropped != (slot == fitting) ||
				c.HeadersDropped != (c.Headers == "") {
				t.Fatalf("connection %d has %d bytes of headers; dropped: %v", slot, len(c.Headers), c.HeadersDropped)
			}
		}
		l.channels.add(fitting+1, &auth.Channel{Headers: small})
		if l.channels.get(fitting+1).Headers != small {
			t.Fatal("large headers have displaced small ones")
		}
		l.channels.dropHeaders(0)
		for slot := range fitting + 2 {
			l.removeLogin(slot)
		}
	}
}

func TestClientsShareABackendByNetwork(t *testing.T) {
	networkByPeer := map[string]int{
		"unix": 0, "": 0,
		"tcp4:192.0.2.1:1000": 1, "tcp4:192.0.2.1": 1, "tcp4:[::ffff:192.0.2.1]:2000": 1,
		"tcp4:192.0.2.2":          2,
		"tcp6:[2001:db8::1]:1000": 3, "tcp6:2001:db8::2": 3,
		"tcp6:2001:db8:0:1::1": 4,
	}
	for a := range networkByPeer {
		for b := range networkByPeer {
			isShared := loginOwner(&auth.Channel{Peer: a}) == loginOwner(&auth.Channel{Peer: b})
			if isShared != (networkByPeer[a] == networkByPeer[b]) {
				t.Errorf("%q and %q count as one user: %v", a, b, isShared)
			}
		}
	}
}
