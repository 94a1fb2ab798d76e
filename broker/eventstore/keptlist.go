package eventstore

import (
	"encoding/binary"
	"errors"
	"hash/crc32"

	"kleeblatt/internal/wamp"
)

// A starting node learns the kept subscriptions from its peers (listing.go). A node without peers
// reads them from the list that its previous run has saved. The list only makes the node buffer
// events early. It proves nothing about earlier runs, so a stale one cannot hide a loss.
//
// The list has the realm, match policy and topic of each subscription, and ends with a checksum.

// ErrDamagedKeptList is the error of DecodeKeptList.
var ErrDamagedKeptList = errors.New("the list of kept topics is damaged")

// KeptTopics returns the immutable subscriptions of the roster's last view, or nil if there are
// none. The pointer changes only when they do.
func (r *Roster) KeptTopics() *Topics { return r.keptSubscriptions.lastTopicsSnapshot }

// EncodeKeptList encodes a result of KeptTopics. Any goroutine may call it.
func (t *Topics) EncodeKeptList() []byte {
	var e messageEncoder
	if t != nil {
		for x := range t.byKey.All {
			s := x.subscription()
			e.writeText(s.Realm)
			e.writeUint(uint64(s.Match))
			e.writeText(s.Topic)
		}
	}
	return binary.BigEndian.AppendUint32(e.buf, crc32.ChecksumIEEE(e.buf))
}

// DecodeKeptList returns the subscriptions in a result of EncodeKeptList.
func DecodeKeptList(list []byte) (subscriptions []Subscription, err error) {
	end := len(list) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(list[:end]) != binary.BigEndian.Uint32(list[end:]) {
		return nil, ErrDamagedKeptList
	}

	d := messageDecoder{unread: list[:end]}
	for len(d.unread) > 0 {
		s := Subscription{d.readText(), wamp.Match(d.readUintUpTo(int(wamp.Wildcard))), d.readText()}
		parsed, err := parseSubscription(s.Element())
		if d.hasFailed || err != nil || parsed != s {
			return nil, ErrDamagedKeptList
		}
		subscriptions = append(subscriptions, s)
	}
	return subscriptions, nil
}

// KeepListed keeps s as if its last subscriber had just left.
func (r *Roster) KeepListed(now int64, s Subscription) {
	r.now = now
	x := r.keptSubscriptionOf(s, "", true)
	r.setSubscribers(x, x.subscribers.nodes, x.subscribers.workers)
}
