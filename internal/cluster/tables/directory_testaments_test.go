package tables

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// testTestament returns a testament whose payload identifies its session, scope and index.
func testTestament(session uint64, scope wire.Scope, index uint64, id uint64) string {
	_, p := codec.AppendPayload(nil, wamp.MsgPack, []any{fmt.Sprint(session, ".", scope, ".", index)}, nil)
	f := wire.Frame{
		Kind:       wire.PublishTestament,
		Realm:      []byte("r"),
		URI:        []byte("t.end"),
		ID:         id,
		Serializer: wamp.MsgPack,
		Payload:    p,
	}
	return string(wire.AppendTestament(nil, &wire.Element{
		Realm:            "r",
		Session:          session,
		Scope:            scope,
		TestamentSortKey: index,
		Frame:            string(wire.AppendFrame(nil, &f)),
	}))
}

// The testaments of a departed node are published once, in order and before the leave events,
// except those already published, flushed or invalid.
func TestTST_09_TestamentsOfANodeThatIsGone(t *testing.T) {
	const node = route.NodeSlot(3)
	add := func(e *eventListener, elements ...string) {
		for _, x := range elements {
			if err := e.d.RemoteAdd(node, x); err != nil {
				t.Fatal(err)
			}
		}
	}
	one := []string{
		testTestament(2, wire.Destroyed, 0, 11), testTestament(1, wire.Destroyed, 0, 12),
		testTestament(1, wire.Destroyed, 2, 13), testTestament(1, wire.Detached, 1, 14),
	}
	all := []string{"1.0.1", "1.1.0", "1.1.2", "2.1.0"}
	for name, c := range map[string]struct {
		do   func(e *eventListener)
		want []string
	}{
		"all":      {func(*eventListener) {}, all},
		"one less": {func(e *eventListener) { e.d.RemoteRemove(node, one[2]) }, []string{all[0], all[1], all[3]}},
		"published": {func(e *eventListener) {
			e2, _ := wire.ParseElement(one[0])
			e.d.Published(node, []byte(e2.Frame))
			e.d.Published(node+1, []byte("\x01"))
		}, all[:3]},
		"published by another": {func(e *eventListener) {
			e2, _ := wire.ParseElement(one[0])
			e.d.Published(node+1, []byte(e2.Frame))
		}, all},
		"cut off, back with less": {func(e *eventListener) {
			e.d.Show(node)
			add(e, one[1:]...)
			e.d.Reached(node)
		}, all[:3]},
		"cut off, back with more": {func(e *eventListener) {
			e.d.Show(node)
			add(e, one...)
			add(e, testTestament(9, wire.Detached, 0, 99))
			e.d.Reached(node)
		}, append(slices.Clone(all), "9.0.0")},
		"gone in the midst of coming back": {func(e *eventListener) {
			e.d.Show(node)
			add(e, one[0])
		}, all},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEventListener(t, false)
			add(e, one...)
			add(e, testSession(1))
			c.do(e)
			if got := e.listen(); strings.Contains(fmt.Sprint(got), "t.end") {
				t.Fatalf("got %v while the node is still present", got)
			}
			e.d.Gone(node)
			got := e.listen()
			var want []string
			for _, w := range c.want {
				want = append(want, "t.end["+w+"]")
			}
			if strings.HasPrefix(name, "cut off") { // the session was not announced again
				got = slices.DeleteFunc(got, func(s string) bool { return s == "-1" })
			} else {
				want = append(want, "-1")
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
			e.d.Gone(node)
			if got := e.listen(); len(got) != 0 {
				t.Errorf("published again: %v", got)
			}
		})
	}
}

// A remote testament element is rejected unless it contains a testament frame.
func TestInvalidTestamentsAreRefused(t *testing.T) {
	e := newEventListener(t, false)
	publish := wire.AppendFrame(nil,
		&wire.Frame{Kind: wire.Publish, Realm: []byte("r"), URI: []byte("t"), Serializer: wamp.MsgPack})
	for _, f := range []string{"", "x", string(publish), string(publish[:5])} {
		x := string(wire.AppendTestament(nil, &wire.Element{Realm: "r", Session: 1, Frame: f}))
		if e.d.RemoteAdd(1, x) == nil {
			t.Errorf("%q was accepted", f)
		}
		e.d.RemoteRemove(1, x)
		e.d.Published(1, []byte(f))
	}
	e.d.Gone(1)
	e.listen()
	if e.d.Unknown() != 4 {
		t.Errorf("%d were counted", e.d.Unknown())
	}
}
