package tables

import (
	"slices"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// testHandoffItems returns one item of each kind.
func testHandoffItems() []HandoffItem {
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{uint64(7)}, nil)
	f := wire.Frame{
		Kind:       wire.Publish,
		Realm:      wamp.UnsafeBytes("realm1"),
		URI:        wamp.UnsafeBytes("a.b"),
		ID:         71,
		Serializer: wamp.MsgPack,
		Payload:    p,
	}
	retained := string(wire.AppendRetained(nil, &wire.Element{
		Realm:             "realm1",
		HybridClock:       5,
		PublisherNodeName: "n1",
		Frame:             string(wire.AppendFrame(nil, &f)),
	}))
	f.Kind = wire.PublishTestament
	f.ID = 72
	testament := string(wire.AppendTestament(nil,
		&wire.Element{Realm: "realm1", Session: 9, Frame: string(wire.AppendFrame(nil, &f))}))
	return []HandoffItem{
		{Element: retained, ID: 71},
		{Element: testament, ID: 72, Owner: Incarnation{Name: "n2", Epoch: 3, Nonce: 4}, Left: 5e9},
	}
}

// TestTestamentsAreListedByID: the response to a joining node must not depend on map iteration
// order.
func TestTestamentsAreListedByID(t *testing.T) {
	const node = route.NodeSlot(3)
	d := newEventListener(t, false).d
	var want, remote, inherited []uint64
	for id := uint64(40); id > 0; id-- {
		element := testTestament(id, wire.Destroyed, 0, id)
		if err := d.RemoteAdd(node, element); err != nil {
			t.Fatal(err)
		}
		d.Inherit(&HandoffItem{Element: element, ID: id, Owner: Incarnation{Name: "n9"}}, 1)
		want = slices.Insert(want, 0, id)
	}
	d.EachTestament(node, func(id uint64, _ string) { remote = append(remote, id) })
	d.EachInherited(1, func(b *HandoffItem) { inherited = append(inherited, b.ID) })
	if !slices.Equal(remote, want) || !slices.Equal(inherited, want) {
		t.Errorf("testaments of a peer: %v, inherited: %v, want both to be %v", remote, inherited, want)
	}
}

// TestHandoffEncodingRoundTrip checks that handoff items and their digests survive encoding, and
// that different sets have different digests.
func TestHandoffEncodingRoundTrip(t *testing.T) {
	want := testHandoffItems()
	var sums, less HandoffDigests
	var b []byte
	for i := range want {
		sums.Add(&want[i])
		b = AppendHandoffItem(b, &want[i])
	}
	less.Add(&want[0])
	if got := ParseHandoffDigests(AppendHandoffDigests(nil, &sums)); got != sums || got == less {
		t.Errorf("the digests %v were decoded as %v", sums, got)
	}
	var got []HandoffItem
	if !ParseHandoffItems(b, func(x *HandoffItem) { got = append(got, *x) }) || !slices.Equal(got, want) {
		t.Errorf("%+v was decoded as %+v", want, got)
	}
}

// FuzzHandoffItems checks that any input is either parsed or rejected, and that applying it does
// not panic.
func FuzzHandoffItems(f *testing.F) {
	for _, x := range testHandoffItems() {
		f.Add(AppendHandoffItem(nil, &x))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		ParseHandoffDigests(b)
		realms, err := route.NewRealms(route.RealmConfig{Name: "realm1"})
		if err != nil {
			t.Fatal(err)
		}
		r := NewRetention(RetentionConfig{NodeName: "n1", Realms: realms})
		ParseHandoffItems(b, func(x *HandoffItem) {
			if x.Owner.Name == "" {
				r.Inherit(x.Element, 1, nil)
				r.EachUncarried(topics.NodeSet{}, func(*HandoffItem) {})
			}
		})
	})
}

func TestHigherEpochPublishesNoInheritedTestamentOfAnOpenSession(t *testing.T) {
	const node = route.NodeSlot(3)
	e := newEventListener(t, true)
	open := testTestament(1, wire.Destroyed, 0, 11)
	ended := testTestament(2, wire.Destroyed, 0, 12)
	owner := Incarnation{Name: "n9", Epoch: 1}
	e.d.Inherit(&HandoffItem{Element: open, ID: 11, Owner: owner}, 1)
	e.d.Inherit(&HandoffItem{Element: ended, ID: 12, Owner: owner}, 1)

	owner.Epoch++
	e.d.Show(node)
	e.d.Is(node, owner)
	if err := e.d.RemoteAdd(node, open); err != nil {
		t.Fatal(err)
	}
	e.d.Reached(node)
	if got, want := e.listen(), []string{"t.end[2.1.0]"}; !slices.Equal(got, want) {
		t.Errorf("subscribers get %v, want %v", got, want)
	}
}
