package strangers

import (
	"reflect"
	"testing"
	"time"

	"kleeblatt/internal/cluster/peer"
)

const second = int64(time.Second)

// loneHost counts the effects of a guard.
type loneHost struct {
	peer.Set
	now                           int64
	reauthorizations, quarantines int
}

func (*loneHost) PeerInfos(func(peer.Info) bool)       {}
func (*loneHost) PositionIssuer() uint64               { return 3 }
func (*loneHost) Nonce() uint64                        { return 1 }
func (*loneHost) EndUndecidedSessions(string, func())  {}
func (*loneHost) DistrustPositions(string, []Exposure) {}
func (h *loneHost) Now() int64                         { return h.now }
func (h *loneHost) Quarantine(string)                  { h.quarantines++ }
func (h *loneHost) Reauthorize(string, func(), func()) { h.reauthorizations++ }

func TestWhichHoldersExposeANode(t *testing.T) {
	const servesAt = 10
	for name, c := range map[string]struct {
		metAt, lostAt, beganAt, workedAt int64
		want                             int
	}{
		"the predecessor of a cold start":   {0, 0, 1, 9, 0},
		"an overlapping deploy":             {0, 0, 1, 11, 1},
		"a peer since the node's start":     {9, 0, 1, 50, 0},
		"a peer that has joined later":      {20, 0, 21, 50, 0},
		"a peer that relayed before a join": {20, 0, 19, 50, 1},
		"a peer that was cut off":           {9, 30, 1, 32, 0},
		"a peer that has continued alone":   {9, 30, 1, 50, 1},
	} {
		h := &loneHost{}
		g := NewGuard(h)
		for at := int64(1); at <= 60; at++ {
			h.now = at * second
			switch at {
			case servesAt:
				g.SetServing()
			case c.metAt:
				g.LinkUp("n2", 2)
			case c.lostAt:
				g.LinkDown("n2")
			}
		}
		for range 2 { // the same work counts only once
			g.BeginTerm("realm1", g.Process(), []Holder{{ProcessID(2), c.beganAt * second, c.workedAt * second, 7}})
		}
		if h.reauthorizations != c.want || g.ContinueTerm().MayPublish != (c.want == 0) || h.quarantines > 0 {
			t.Errorf("%s: got %+v, want %d reauthorizations", name, h, c.want)
		}
	}
}

func FuzzReport(f *testing.F) {
	f.Add((&report{
		"realm1", "a", 1, []Holder{{"b", 2, 3, 4}}, []uint64{1 << 63}, []uint64{6}, []Exposure{{7, 8}},
	}).encode(second))
	f.Fuzz(func(t *testing.T, b []byte) {
		parseResponse(b, second)
		NewGuard(&loneHost{now: second}).ServeReport("n2", b, func([]byte, bool) {})
		if r, ok := parseReport(b, second); ok {
			if again, _ := parseReport(r.encode(second), second); !reflect.DeepEqual(r, again) {
				t.Errorf("got %v, want %v", again, r)
			}
		}
	})
}
