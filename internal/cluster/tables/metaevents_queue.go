package tables

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Meta events are published by the router itself. Each node derives them from its own state and
// delivers them only to its own subscribers, so they never travel between nodes.

const (
	topicJoin  = wamp.TopicSessionJoin
	topicLeave = wamp.TopicSessionLeave
)

// The topics of kleeblatt's own meta events. All except TopicConflict are published in every realm.
const (
	TopicConflict  = wamp.TopicConflict
	TopicNodeUp    = wamp.TopicNodeUp
	TopicNodeDown  = wamp.TopicNodeDown
	TopicDrain     = wamp.TopicDrain
	TopicPartition = wamp.TopicPartition
	TopicHeal      = wamp.TopicHeal
	TopicLinkGap   = wamp.TopicLinkGap
)

// metaEventQueue holds the meta events that have not been published yet, in order. The cluster loop
// takes a few at a time, so that the loss of a node with many sessions neither stalls the loop nor
// overflows a subscriber's outbox.
type metaEventQueue struct {
	events       []queuedMetaEvent
	headIndex    int
	scratchFrame wire.Frame
	matchScratch []*topics.Entry
	encodeBuffer []byte

	holdsTestaments bool // see Directory.HoldTestaments
}

// queuedMetaEvent is one event of one realm. It has either a session's element, explicit arguments,
// or a testament's frame.
type queuedMetaEvent struct {
	realmIndex        int
	topic             string
	sessionElement    string
	clientDetails     string // additional details of the session
	args              []any
	excludedSessionID uint64 // the session that caused the event and does not receive it; 0: none
	publicationIDSeed uint64 // the session id from which the publication id is derived; 0: none
	testamentFrame    string // the frame of an orphaned testament
}

// maxIdleQueueCapacity is the largest buffer, in events, that an empty metaEventQueue holds on to
// for reuse.
const maxIdleQueueCapacity = 1 << 10

// hasSubscriberIn reports whether this node has a subscriber for the topic in that realm.
func (d *Directory) hasSubscriberIn(realm int, topic string) bool {
	index := d.realms.At(realm).Cell.Load().Broker
	d.metaEventQueue.matchScratch = index.Match(wamp.UnsafeBytes(topic), d.metaEventQueue.matchScratch[:0])
	for _, e := range d.metaEventQueue.matchScratch {
		if e.Workers != 0 {
			return true
		}
	}
	return false
}

// queueSessionEvent queues a join or leave event, if it has a local subscriber.
func (d *Directory) queueSessionEvent(realm int, topic, element, details string) {
	if d.hasSubscriberIn(realm, topic) {
		d.metaEventQueue.events = append(d.metaEventQueue.events,
			queuedMetaEvent{realmIndex: realm, topic: topic, sessionElement: element, clientDetails: details})
	}
}

// Tell queues an event for the topic's local subscribers in every realm. args must be valid for
// codec.AppendPayload, and the caller must not modify them afterwards.
func (d *Directory) Tell(topic string, args ...any) {
	for realm := range d.sessionsByRealm {
		d.queueRealmEvent(realm, topic, args)
	}
}

// TellConflict queues the meta event that reports that a callee has lost a registration conflict.
// Only the loser's node, which resolves the conflict, publishes the event.
func (d *Directory) TellConflict(c *Conflict) {
	if r := d.openRealm(c.Realm); r != nil {
		outcome := "revoked"
		if c.Policy == route.ConflictStandby {
			outcome = "standby"
		}
		d.queueRealmEvent(r.Index, TopicConflict, []any{codec.Dict{
			{Key: "registration", Value: c.ID}, {Key: "match", Value: c.Match.String()},
			{Key: "procedure", Value: c.URI}, {Key: "session", Value: c.Session},
			{Key: "outcome", Value: outcome}, {Key: "winner", Value: c.Winner}, {Key: "node", Value: c.Node},
		}})
	}
}

// Heard reports whether this node has a subscriber for the topic in any realm.
func (d *Directory) Heard(topic string) bool {
	for realm := range d.sessionsByRealm {
		if d.hasSubscriberIn(realm, topic) {
			return true
		}
	}
	return false
}

func (d *Directory) queueRealmEvent(realm int, topic string, args []any) {
	if d.hasSubscriberIn(realm, topic) {
		d.metaEventQueue.events = append(d.metaEventQueue.events,
			queuedMetaEvent{realmIndex: realm, topic: topic, args: args})
	}
}

// Pending reports whether events are queued for NextEvent.
func (d *Directory) Pending() bool { return d.metaEventQueue.hasNext() }

// NextEvent removes the next event from the queue, or returns false if there is none. The result is
// a frame for the workers that Realms.WorkersFor selects, and is valid until the next call. The
// publication id is taken from the random parameter, except for testaments and for events whose id
// is derived from a session id.
func (d *Directory) NextEvent(random uint64) ([]byte, bool) {
	n := &d.metaEventQueue
	item, ok := n.pop()
	for ok && d.isOutdatedTestament(&item) {
		item, ok = n.pop()
	}
	if !ok {
		return nil, false
	}
	if item.testamentFrame != "" {
		var f wire.Frame
		_ = f.Parse(wamp.UnsafeBytes(item.testamentFrame)) // it was parsed when it was stored
		f.Flags |= wire.FlagOrphaned | wire.FlagLocalCopy
		n.encodeBuffer = wire.AppendFrame(n.encodeBuffer[:0], &f)
		return n.encodeBuffer, true
	}

	f := &n.scratchFrame
	*f = wire.Frame{
		Kind: wire.Publish, Realm: wamp.UnsafeBytes(d.realms.At(item.realmIndex).Name),
		URI: wamp.UnsafeBytes(item.topic), ID: random>>11 + 1,
		Serializer: wamp.MsgPack, Filter: topics.Filter{Exclude: f.Filter.Exclude[:0]},
	}

	args := item.args
	if item.sessionElement != "" {
		e, _ := wire.ParseElement(item.sessionElement)
		args = sessionEventArgs(&e, item.topic, d.realms.At(item.realmIndex).LikeCrossbar)
		if item.clientDetails != "" {
			args = []any{appendClientDetails(sessionDetails(&e), item.clientDetails)}
		}
		f.ID = derivePublicationID(item.topic, e.Session)
		// A session does not receive its own join or leave event (SMA-03).
		item.excludedSessionID = e.Session
	}

	if item.publicationIDSeed != 0 {
		f.ID = derivePublicationID(item.topic, item.publicationIDSeed)
	}
	if item.excludedSessionID != 0 {
		f.Filter.Has = topics.HasExclude
		f.Filter.Exclude = append(f.Filter.Exclude, item.excludedSessionID)
	}

	b, p := codec.AppendPayload(n.encodeBuffer[:0], wamp.MsgPack, args, nil)
	f.Payload = p
	n.encodeBuffer = wire.AppendFrame(b, f)
	return n.encodeBuffer[len(b):], true
}

func (q *metaEventQueue) hasNext() bool {
	return q.headIndex < len(q.events) && (!q.holdsTestaments || q.events[q.headIndex].testamentFrame == "")
}

func (q *metaEventQueue) pop() (item queuedMetaEvent, ok bool) {
	if !q.hasNext() {
		return item, false
	}

	item = q.events[q.headIndex]
	q.events[q.headIndex] = queuedMetaEvent{}
	q.headIndex++

	if q.headIndex == len(q.events) {
		q.events = q.events[:0]
		q.headIndex = 0
		if cap(q.events) > maxIdleQueueCapacity {
			q.events = nil
		}
	}
	return item, true
}

// isOutdatedTestament reports whether a queued event is a testament that a newer retained event has
// superseded. The check works only if the caller of NextEvent has already tried to retain the
// testaments from TakeUnretained.
func (d *Directory) isOutdatedTestament(item *queuedMetaEvent) bool {
	var f wire.Frame
	return item.testamentFrame != "" && f.Parse(wamp.UnsafeBytes(item.testamentFrame)) == nil &&
		d.realms.At(item.realmIndex).RetainedEventCompetingWith(&f) != nil
}

// sessionEventArgs returns the arguments of a join or leave event (advanced/meta_api_sessions.md).
func sessionEventArgs(e *wire.Element, topic string, likeCrossbar bool) []any {
	if topic == topicLeave && likeCrossbar {
		return []any{e.Session}
	}
	if topic == topicLeave {
		return []any{e.Session, e.AuthID, e.AuthRole}
	}
	return []any{sessionDetails(e)}
}

// sessionDetails returns the details of a session for the session meta API.
func sessionDetails(e *wire.Element) codec.Dict {
	return codec.Dict{
		{Key: "session", Value: e.Session}, {Key: "authid", Value: e.AuthID}, {Key: "authrole", Value: e.AuthRole},
		{Key: "authmethod", Value: e.AuthMethod}, {Key: "authprovider", Value: e.AuthProvider},
	}
}

// derivePublicationID returns the publication id of an event about a session, which is the same on
// all nodes. Session ids are random, so mixing them with the finalizer of splitmix64 yields a
// random id too.
func derivePublicationID(topic string, session uint64) uint64 {
	h := session
	for i := range topic {
		h = h*31 + uint64(topic[i])
	}
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return (h^h>>31)>>11 + 1
}
