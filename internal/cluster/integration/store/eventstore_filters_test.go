package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

func (s *session) authID() string { return lookup(s.messages[0][2], "authid").(string) }

func filterOf(option string, authIDs ...any) codec.DictEntry {
	return codec.DictEntry{Key: option, Value: authIDs}
}

func TestFiltersFollowAnAnonymousClient(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("a", "t")
	stranger := w.subscriber("a", "t")
	pub := w.session("b", 0)
	first := sub.authID()
	sub.connect("b")
	second := sub.authID()

	sub.close()
	pub.emit("t", 1, 0, filterOf("exclude_authid", first))
	pub.emit("t", 2, 0, filterOf("exclude_authid", second))
	pub.emit("t", 3, 0, filterOf("eligible_authid", first))
	pub.emit("t", 4, 0, filterOf("eligible_authid", second))
	pub.emit("t", 5, 0, filterOf("eligible_authid", first), filterOf("exclude_authid", second))
	pub.emit("t", 6, 0, filterOf("eligible_authid", stranger.authID()))
	sub.connect("a")
	pub.emit("t", 7, 0, filterOf("exclude_authid", first))
	pub.emit("t", 8, 0, filterOf("eligible_authid", first))
	w.Advance(time.Second)

	sub.has("3 4 8")
	stranger.has("1 2 6 7")
}

func TestFiltersOfRetainedEventsFollowAClient(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b")
	sub := w.subscriber("a", "t")
	pub := w.session("b", 0)
	retain := codec.DictEntry{Key: "retain", Value: true}

	pub.emit("v", 1, 0, retain, filterOf("eligible_authid", sub.authID()))
	pub.emit("v", 2, 0, retain, filterOf("exclude_authid", sub.authID()))
	pub.emit("v", 3, 0, retain, codec.DictEntry{Key: "exclude", Value: []uint64{sub.id}})
	sub.connect("b")
	sub.ask(wamp.Subscribe, codec.Dict{{Key: "x_keep", Value: true}, {Key: "get_retained", Value: true}}, "v")
	w.Advance(time.Second)

	sub.has("1")
}
