package handover_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/handover"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// fakeNode is a handover.Host whose requests go straight to the handovers of other fake nodes.
type fakeNode struct {
	*handover.Handover
	directory *tables.Directory
	now       int64
	peers     []peer.Info
	remote    map[string]*fakeNode
	requests  []string // "b" for the checksums of b, "b[1]" for its share 1
	// fail reports whether a request fails, and after which time. It may be nil.
	fail    func(request string) (after time.Duration, fails bool)
	failure error
}

// newFakeNode returns a node that has inherited testaments of the absent node "x". Their ids select
// their shares.
func newFakeNode(t *testing.T, ids ...uint64) *fakeNode {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
	if err != nil {
		t.Fatal(err)
	}
	n := &fakeNode{
		now:       1,
		failure:   wire.ErrLinkLost,
		remote:    map[string]*fakeNode{},
		directory: tables.NewDirectory(tables.DirectoryConfig{Realms: realms}),
	}
	retention := tables.NewRetention(tables.RetentionConfig{NodeName: "self", Realms: realms})
	n.Handover = handover.New(handover.Config{Directory: n.directory, Retention: retention, LeaveGrace: time.Minute}, n)
	for _, id := range ids {
		_, payload := codec.AppendPayload(nil, wamp.MsgPack, []any{id}, nil)
		f := wire.Frame{
			Kind:       wire.PublishTestament,
			Realm:      []byte("r"),
			URI:        []byte("t"),
			ID:         id,
			Serializer: wamp.MsgPack,
			Payload:    payload,
		}
		element := wire.AppendTestament(nil,
			&wire.Element{Realm: "r", Session: id, Frame: string(wire.AppendFrame(nil, &f))})
		n.directory.Inherit(&tables.HandoffItem{
			Element: string(element),
			ID:      id,
			Owner:   tables.Incarnation{Name: "x"},
			Left:    int64(time.Minute),
		}, n.now)
	}
	return n
}

func (n *fakeNode) connect(name string, other *fakeNode) {
	n.peers = append(n.peers, peer.Info{Name: name, Slot: route.NodeSlot(len(n.peers) + 1), State: gossip.Reachable})
	n.remote[name] = other
}

func (n *fakeNode) Now() int64                             { return n.now }
func (n *fakeNode) Incarnation() tables.Incarnation        { return tables.Incarnation{Name: "self"} }
func (n *fakeNode) MergeFetchedRetained(peer.Info, string) {}
func (n *fakeNode) OnBucketFetched(string, bool)           {}
func (n *fakeNode) OnProgress()                            {}
func (n *fakeNode) MissingNodes() []string                 { return nil }
func (n *fakeNode) PeerInfos(yield func(peer.Info) bool)   { slices.Values(n.peers)(yield) }

func (n *fakeNode) PeerInfo(name string) (peer.Info, bool) {
	if i := slices.IndexFunc(n.peers, func(p peer.Info) bool { return p.Name == name }); i >= 0 {
		return n.peers[i], true
	}
	return peer.Info{}, false
}

func (n *fakeNode) Call(to string, kind wire.RequestKind, body []byte, _ time.Duration, done func([]byte, error)) {
	respond := func(b []byte, ok bool) { done(b, wire.HandlerError(ok)) }
	if kind == wire.RequestNodeMayReturn {
		n.remote[to].ServeAbsentNodeQuery("self", body, respond)
		return
	}
	request := to
	if len(body) > 0 {
		request += fmt.Sprint(body[:1])
	}
	n.requests = append(n.requests, request)
	if n.fail != nil {
		if after, fails := n.fail(request); fails {
			n.now += int64(after)
			done(nil, n.failure)
			return
		}
	}
	n.remote[to].ServeComparison("self", body, respond)
}

// step lets the node query its next peer, and checks the requests and whether the handover is
// complete.
func (n *fakeNode) step(t *testing.T, requests string, complete bool) {
	t.Helper()
	n.requests = nil
	n.RequestFromNextPeer()
	if got, done := strings.Join(n.requests, " "), n.IsComplete(false); got != requests || done != complete {
		t.Fatalf("requests = %q, complete = %v; want %q, %v", got, done, requests, complete)
	}
}

func (n *fakeNode) expectTestaments(t *testing.T, want ...uint64) {
	t.Helper()
	var got []uint64
	n.directory.EachInherited(n.now, func(b *tables.HandoffItem) { got = append(got, b.ID) })
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("testaments = %v, want %v", got, want)
	}
}

func TestHandoverFetchesOnlyDifferingBuckets(t *testing.T) {
	n := newFakeNode(t)
	n.connect("a", newFakeNode(t, 1, 2))
	n.connect("b", newFakeNode(t, 1, 2))
	n.connect("c", newFakeNode(t, 1, 2, 2+tables.HandoffBuckets))
	n.step(t, "a a[1] a[2]", false)
	n.step(t, "b", false)
	n.step(t, "c c[2]", true)
	n.expectTestaments(t, 1, 2, 2+tables.HandoffBuckets)

	n.connect("late", newFakeNode(t, 3))
	n.step(t, "", true)
}

func TestHandoverRetriesAfterTimeout(t *testing.T) {
	for _, c := range []struct{ lost, first, second string }{
		{"a", "a", "a a[1] a[2]"},
		{"a[2]", "a a[1] a[2]", "a a[2]"},
	} {
		n := newFakeNode(t)
		n.connect("a", newFakeNode(t, 1, 2))
		n.fail = func(request string) (time.Duration, bool) { return peer.RequestTimeout, request == c.lost }
		n.step(t, c.first, false)
		n.fail = nil
		n.step(t, c.second, true)
		n.expectTestaments(t, 1, 2)
	}
}

func TestHandoverRetriesAfterLinkFailure(t *testing.T) {
	n := newFakeNode(t)
	n.connect("a", newFakeNode(t, 1))
	n.fail = func(string) (time.Duration, bool) { return 0, true }
	n.step(t, "a", false)
	n.step(t, "", false)
	n.fail, n.now = nil, n.WakeAt(n.now)
	n.step(t, "a a[1]", true)
	n.expectTestaments(t, 1)
}

func TestHandoverSkipsTestamentsOfKnownIncarnation(t *testing.T) {
	n := newFakeNode(t)
	n.connect("a", newFakeNode(t, 1))
	n.MarkSynced(tables.Incarnation{Name: "x"})
	n.step(t, "a a[1]", true)
	n.expectTestaments(t)
}

func TestOverdueTestamentsWaitWhileOwnerMayReturn(t *testing.T) {
	for _, c := range []struct {
		name string
		view []peer.Info // of the peer that is queried
		left []uint64
	}{
		{"never met", nil, nil},
		{"gone", []peer.Info{{Name: "x", State: gossip.Gone}}, nil},
		{"reachable", []peer.Info{{Name: "x", State: gossip.Reachable}}, []uint64{1}},
		{"partitioned", []peer.Info{{Name: "x", State: gossip.Hidden, Unrouted: true}}, []uint64{1}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newFakeNode(t, 1)
			other := newFakeNode(t)
			other.peers = c.view
			n.connect("a", other)
			n.now = n.WakeAt(n.now)
			n.QueryOverdueAbsentNodes(n.now)
			n.expectTestaments(t, c.left...)
		})
	}
}

func TestPublishedTestamentsAreNotFetchedAgain(t *testing.T) {
	n := newFakeNode(t)
	n.step(t, "", true)
	n.connect("a", newFakeNode(t, 1, 2))
	n.Fetch(n.peers[0], func(error) {})
	n.expectTestaments(t, 1, 2)
	n.directory.Over("x")
	n.Fetch(n.peers[0], func(error) {})
	n.expectTestaments(t)
}

func FuzzComparisonRequest(f *testing.F) {
	f.Add(append([]byte{1}, make([]byte, 16)...))
	f.Fuzz(func(t *testing.T, body []byte) {
		newFakeNode(t, 1, 2).ServeComparison("a", body, func(page []byte, ok bool) {
			if ok && len(body) > 0 && !tables.ParseHandoffItems(page[8:], func(*tables.HandoffItem) {}) {
				t.Errorf("the page %x is invalid", page)
			}
		})
	})
}
