package session

import (
	"testing"

	"kleeblatt/internal/auth"
)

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
			isShared := LoginOwner(&auth.Channel{Peer: a}) == LoginOwner(&auth.Channel{Peer: b})
			if isShared != (networkByPeer[a] == networkByPeer[b]) {
				t.Errorf("%q and %q count as one user: %v", a, b, isShared)
			}
		}
	}
}
