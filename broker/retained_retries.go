package broker

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A publisher that crosses a partition retries its publications on a node that has not had them, so
// they get new versions. When the partition heals, these retries reach followers that have got one
// of the publisher's later values as a retained event, and would take them back.
//
// A publication id shows the place in a publisher sequence. The worker therefore remembers the
// retained events that it has sent with a version, and gives their predecessors a lower one. It does
// not drop them, because another handler of the subscription may need them.

// sentValueKey identifies a topic by its hash.
type sentValueKey struct {
	realm *route.Realm
	topic uint64
}

type sentValue struct{ id, version, publisher uint64 }

// sentValues holds the last sent value of each of a topic's last two publisher sessions. The earlier
// one is needed because the table can have a value of the new session before the retries arrive.
type sentValues [2]sentValue

// recordSentValue is called for a retained event or a correction that a subscription gets.
func (v *retainedValues) recordSentValue(realm *route.Realm, id uint64, e *topics.RetainedEvent) {
	if v.versionReaderCounts[id] == 0 {
		return
	}

	key := sentValueKey{realm, topics.Hash(e.Topic)}
	sent := v.sentValues.Get(key)
	if sent[0].publisher != e.Publisher {
		sent[1] = sent[0]
	}
	sent[0] = sentValue{e.ID, e.Clock, e.Publisher}
	v.sentValues.Put(key, sent)
}

// versionForFollowers returns the version that followers get with a publication, or 0 if it has none.
func (v *retainedValues) versionForFollowers(realm *route.Realm, f *wire.Frame) uint64 {
	version := f.KnownVersion()
	if f.Flags&wire.FlagOnceSequence == 0 {
		return version
	}

	for _, sent := range v.sentValues.Get(sentValueKey{realm, topics.Hash(wamp.UnsafeString(f.URI))}) {
		// The versions of one session ascend.
		isSuspect := sent.id != 0 && sent.version <= version && sent.publisher != f.From.Session
		if isSuspect && v.broker.eventRecovery.store.FollowsInSequence(sent.id, &f.Once) {
			version = route.PreviousVersion(sent.version)
		}
	}
	return version
}
