package peer_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// fakeSet has peers that respond with their names, except that "failing" fails at once and "silent"
// does not respond.
type fakeSet struct {
	peer.Set
	peers   []peer.Info
	timeout time.Duration // of the last request
	expire  func()        // times out the request to "silent"
}

func (s *fakeSet) PeerInfos(yield func(peer.Info) bool) { slices.Values(s.peers)(yield) }

func (s *fakeSet) PeerInfo(name string) (peer.Info, bool) {
	if i := slices.IndexFunc(s.peers, func(p peer.Info) bool { return p.Name == name }); i >= 0 && name != "never met" {
		return s.peers[i], true
	}
	return peer.Info{}, false
}

// MissingNodes returns the hidden peers.
func (s *fakeSet) MissingNodes() (names []string) {
	for _, p := range s.peers {
		if p.State == gossip.Hidden {
			names = append(names, p.Name)
		}
	}
	return names
}

func (s *fakeSet) Call(to string, _ wire.RequestKind, _ []byte, timeout time.Duration, done func([]byte, error)) {
	s.timeout = timeout
	switch to {
	case "failing":
		done(nil, wire.ErrLinkLost)
	case "silent":
		s.expire = func() { done(nil, wire.ErrRequestTimeout) }
	default:
		done([]byte(to), nil)
	}
}

func TestGatherReportsIncompleteResults(t *testing.T) {
	for _, c := range []struct {
		other     peer.Info
		responses string
		complete  bool
	}{
		{peer.Info{Name: "reachable", State: gossip.Reachable}, "a reachable", true},
		{peer.Info{Name: "suspect", State: gossip.Suspect}, "a suspect", true},
		{peer.Info{Name: "failing", State: gossip.Reachable}, "a", false},
		{peer.Info{Name: "silent", State: gossip.Reachable}, "a", false},
		{peer.Info{Name: "missing", State: gossip.Hidden}, "a", false},
		{peer.Info{Name: "never met", State: gossip.Hidden}, "a", false},
		{peer.Info{Name: "not awaited", State: gossip.Gone}, "a", true},
		{peer.Info{Name: "shut down", State: gossip.Tombstoned, Alive: true}, "a", true},
		{peer.Info{Name: "unselected", State: gossip.Hidden, Alive: true}, "a", true},
	} {
		t.Run(c.other.Name, func(t *testing.T) {
			s := &fakeSet{peers: []peer.Info{{Name: "a", State: gossip.Reachable}, c.other}}
			var responses []string
			var results []bool
			peer.Request{To: func(p peer.Info) bool { return p.Name != "unselected" }}.Gather(s,
				func(b []byte) { responses = append(responses, string(b)) },
				func(complete bool) { results = append(results, complete) })
			if s.expire != nil {
				if len(results) > 0 {
					t.Fatal("Gather finished while a request was in flight")
				}
				s.expire()
			}
			if got := strings.Join(responses, " "); got != c.responses || !slices.Equal(results, []bool{c.complete}) {
				t.Errorf("responses = %q, complete = %v; want %q, [%v]", got, results, c.responses, c.complete)
			}
			if s.timeout != peer.RequestTimeout {
				t.Errorf("timeout = %v, want the default", s.timeout)
			}
		})
	}
}

func TestGatherByNameIdentifiesFailedPeers(t *testing.T) {
	s := &fakeSet{peers: []peer.Info{
		{Name: "a", State: gossip.Reachable}, {Name: "failing", State: gossip.Reachable},
		{Name: "missing", State: gossip.Hidden, Alive: true},
	}}
	var failed []string
	peer.Request{To: peer.SelectAll, Timeout: time.Minute}.GatherByName(s, func(name string, _ []byte, err error) {
		if err != nil {
			failed = append(failed, name+": "+err.Error())
		}
	}, func() {})
	if want := []string{"missing: it is unreachable", "failing: its link has failed"}; !slices.Equal(failed, want) ||
		s.timeout != time.Minute {
		t.Errorf("failed = %v, timeout = %v; want %v, 1m", failed, s.timeout, want)
	}
}

func TestGatherWithoutPeersFinishesAtOnce(t *testing.T) {
	complete := false
	(peer.Request{To: peer.SelectAll}).Gather(&fakeSet{}, nil, func(ok bool) { complete = ok })
	if !complete {
		t.Error("Gather did not report a complete result")
	}
}
