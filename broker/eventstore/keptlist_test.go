package eventstore

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"kleeblatt/internal/wamp"
)

var listedSubscriptions = []Subscription{
	{"realm1", wamp.Exact, "a.b"}, {"realm1", wamp.Prefix, ""}, {"other", wamp.Wildcard, "a..c"},
}

func rosterWithListed(subscriptions []Subscription) *Roster {
	r := newBareRoster(1)
	for _, s := range subscriptions {
		r.KeepListed(second, s)
	}
	r.View()
	return r
}

func TestKeptListDetectsDamage(t *testing.T) {
	list := rosterWithListed(listedSubscriptions).KeptTopics().EncodeKeptList()

	decoded, err := DecodeKeptList(list)
	for _, s := range listedSubscriptions {
		if !slices.Contains(decoded, s) {
			t.Errorf("the intact list lacks %v (error: %v)", s, err)
		}
	}

	for i := range list {
		changed := slices.Clone(list)
		changed[i] ^= 1
		if _, err := DecodeKeptList(changed); err == nil {
			t.Errorf("a list with a change in byte %d is accepted", i)
		}
		if _, err := DecodeKeptList(list[:i]); err == nil {
			t.Errorf("a list that is truncated to %d bytes is accepted", i)
		}
	}
}

// FuzzKeptList checks that every list that is accepted can be loaded, and expires.
func FuzzKeptList(f *testing.F) {
	list := rosterWithListed(listedSubscriptions).KeptTopics().EncodeKeptList()
	f.Add(list[:len(list)-crc32.Size])

	f.Fuzz(func(t *testing.T, body []byte) {
		subscriptions, _ := DecodeKeptList(binary.BigEndian.AppendUint32(slices.Clone(body), crc32.ChecksumIEEE(body)))
		r := rosterWithListed(subscriptions)

		r.runUntil(2 * minute)

		if r.Topics() != 0 {
			t.Errorf("%d topics without subscribers are still kept after two minutes", r.Topics())
		}
	})
}
