package wire

import (
	"bytes"
	"reflect"
	"testing"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"

	"pgregory.net/rapid"
)

var anyFrame = rapid.Custom(func(t *rapid.T) Frame {
	some := rapid.SliceOfN(rapid.Byte(), 0, 12)
	id := rapid.Uint64Range(0, wamp.MaxID)
	f := Frame{
		Kind: Kind(rapid.IntRange(int(Publish), int(AcceptProgressiveCall)).Draw(t, "kind")),
	}
	if !f.Kind.Publishes() {
		f.Session = id.Draw(t, "session")
		f.Call = rapid.Uint64().Draw(t, "call")
	}
	identify := func() {
		f.From = Identity{
			Session:  id.Draw(t, "from"),
			AuthID:   some.Draw(t, "authid"),
			AuthRole: some.Draw(t, "authrole"),
			Trust:    rapid.Uint32Range(0, MaxTrustLevel+1).Draw(t, "trust"),
		}
	}
	pay := func() {
		f.Serializer = wamp.Serializer(rapid.IntRange(1, 3).Draw(t, "serializer"))
		f.Payload = codec.Payload{Raw: rapid.SliceOfN(rapid.Byte(), 0, 30).Draw(t, "payload")}
		if rapid.Bool().Draw(t, "passes") {
			f.Flags |= flagPassthruOptions
			f.Pass = codec.Passthrough{
				N:   uint8(rapid.IntRange(1, 255).Draw(t, "pairs")),
				Raw: rapid.SliceOfN(rapid.Byte(), 1, 30).Draw(t, "pass"),
			}
		}
		if len(f.Payload.Raw) > 0 {
			f.Payload.N = uint8(rapid.IntRange(1, 2).Draw(t, "n"))
		}
	}
	switch f.Kind {
	case Publish, PublishTestament:
		f.Realm, f.URI, f.ID = some.Draw(t, "realm"), some.Draw(t, "topic"), id.Draw(t, "publication")
		f.Flags = uint16(rapid.IntRange(0, 15).Draw(t, "flags"))
		identify()
		if rapid.Bool().Draw(t, "filtered") {
			f.Filter.Has = topics.Lists(rapid.IntRange(1, 63).Draw(t, "lists"))
			f.Flags |= flagFilter
			f.Filter.Exclude = rapid.SliceOfN(rapid.Uint64(), 1, 5).Draw(t, "exclude")
			f.Filter.EligibleAuthRole = rapid.SliceOfN(some, 1, 5).Draw(t, "roles")
			f.Filter.ExcludeAuthRole = rapid.SliceOfN(some, 0, 2).Draw(t, "excluded roles")
		}
		if f.Filter.Has&topics.HasEligible == 0 && rapid.Bool().Draw(t, "dated") {
			f.Flags |= FlagDated | flagFilter
			f.Date = rapid.Int64Min(0).Draw(t, "date")
		}
		if rapid.Bool().Draw(t, "versioned") {
			f.SetVersion(rapid.Uint64().Draw(t, "version"))
			f.OriginalID = id.Draw(t, "original")
			f.Flags |= flagFilter
		}
		source := func() Source {
			return Source{rapid.Uint64().Draw(t, "node"), uint8(rapid.IntRange(0, 63).Draw(t, "worker"))}
		}
		number := func() uint64 { return rapid.Uint64().Draw(t, "number") }
		if rapid.Bool().Draw(t, "numbered") {
			s := source()
			f.Flags, f.Node, f.Worker, f.Number = f.Flags|FlagInReplayBuffer, s.Node, s.Worker, number()
		}
		if rapid.Bool().Draw(t, "once") {
			f.Flags, f.Once = f.Flags|FlagOnceSequence,
				OnceSequencePosition{Sequence: number(), N: number(), Older: number()}
			for range rapid.IntRange(0, MaxOnceSequenceDependencies).Draw(t, "dependencies") {
				f.Once.After = append(f.Once.After, OnceSequenceDependency{source(), number(), number()})
			}
		}
		pay()
	case Invoke:
		f.Realm, f.URI, f.ID = some.Draw(t, "realm"), some.Draw(t, "procedure"), id.Draw(t, "registration")
		f.Flags, f.Worker = rapid.Uint16().Draw(t, "flags")&^flagPassthruOptions,
			uint8(rapid.IntRange(0, 63).Draw(t, "worker"))
		f.Timeout = rapid.Uint64().Draw(t, "timeout")
		f.Tried = rapid.SliceOfN(rapid.Uint64(), 1, MaxTriedCallees).Draw(t, "tried")
		identify()
		pay()
	case Reply:
		f.Flags = rapid.Uint16().Draw(t, "flags") &^ flagPassthruOptions
		pay()
	case Error:
		f.URI = some.Draw(t, "error")
		f.Flags = rapid.Uint16().Draw(t, "flags") &^ flagPassthruOptions
		pay()
	case Cancel:
		f.Worker, f.Mode = uint8(rapid.IntRange(0, 63).Draw(t, "worker")),
			wamp.CancelMode(rapid.IntRange(0, 2).Draw(t, "mode"))
	case Backpressure:
		f.Call, f.Level = 0, uint8(rapid.IntRange(0, 2).Draw(t, "level"))
	case RefuseCall:
		f.Level, f.Rest = rapid.Byte().Draw(t, "why"), some.Draw(t, "rest")
	}
	return f
})

// same compares the significant fields of two frames.
func same(a, b *Frame) bool {
	x := *a
	y := *b
	for _, f := range []*Frame{&x, &y} {
		if f.Filter.Has == 0 {
			f.Filter = topics.Filter{}
		}
		clean(&f.Realm, &f.URI, &f.From.AuthID, &f.From.AuthRole, &f.Payload.Raw, &f.Rest)
		for _, l := range append([]*[][]byte{}, textListsOf(&f.Filter)...) {
			if len(*l) == 0 {
				*l = nil
			}
			for i := range *l {
				clean(&(*l)[i])
			}
		}
		if len(f.Filter.Eligible) == 0 {
			f.Filter.Eligible = nil
		}
	}
	return reflect.DeepEqual(x, y)
}

func textListsOf(f *topics.Filter) []*[][]byte {
	return []*[][]byte{&f.ExcludeAuthID, &f.ExcludeAuthRole, &f.EligibleAuthID, &f.EligibleAuthRole}
}

func clean(bs ...*[]byte) {
	for _, b := range bs {
		if len(*b) == 0 {
			*b = nil
		}
	}
}

func TestFrameRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := anyFrame.Draw(t, "frame")
		b := AppendFrame(nil, &f)
		var got Frame
		if err := got.Parse(b); err != nil {
			t.Fatal(err)
		}
		if !same(&f, &got) {
			t.Fatalf("sent %+v\ncame %+v", f, got)
		}
		session, publish, realm, topic, err := ParseDestination(b)
		if err != nil || publish != f.Kind.Publishes() || session != f.Session {
			t.Fatalf("routed as %d %v, %v", session, publish, err)
		}
		if publish && (!bytes.Equal(realm, f.Realm) || !bytes.Equal(topic, f.URI)) {
			t.Fatal("routed by another topic")
		}
		if IsCall(b) != (f.Kind == Invoke) || IsEvent(b) != publish {
			t.Fatal("taken for another kind")
		}
		b[0] = latestFormat + 1
		if got.Parse(b) == nil {
			t.Fatal("a frame of a later version is accepted")
		}
	})
}

// FuzzFrame checks that any input is parsed or refused, and that a parsed frame is unchanged by
// encoding and parsing it again.
func FuzzFrame(f *testing.F) {
	f.Add(AppendFrame(nil, &Frame{Kind: Reply, Session: 7, Serializer: 1}))
	f.Add(AppendFrame(nil, &Frame{Kind: Publish, Realm: []byte("r"), URI: []byte("a.b"), Serializer: 2,
		Filter: topics.Filter{Has: 3, Exclude: []uint64{1}}}))
	f.Add(AppendFrame(nil, &Frame{Kind: Invoke, Session: 7, Tried: []uint64{1, 2}, Serializer: 3}))
	f.Add(AppendFrame(nil, &Frame{Kind: Backpressure, Session: 7, Level: 1, Call: 9, Worker: 3}))
	f.Add(append(AppendFrame(nil, &Frame{Kind: Backpressure, Session: 7}), 0, 3)) // a worker without a call
	f.Fuzz(func(t *testing.T, b []byte) {
		var x, y Frame
		if x.Parse(b) != nil {
			return
		}
		if _, _, _, _, err := ParseDestination(b); err != nil {
			t.Fatal("read, but not routed")
		}
		if err := y.Parse(AppendFrame(nil, &x)); err != nil {
			t.Fatal(err)
		}
		if !x.Kind.Publishes() || x.Filter.Has != 0 || x.Flags&flagFilter == 0 {
			if !same(&x, &y) {
				t.Fatalf("encoding and parsing changed the frame from\n%+v\nto\n%+v", x, y)
			}
		}
	})
}
