package bridge

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/sse"
)

// An event id holds what a WAMP client would remember between its sessions. Its text is
// "1.BODY.POSITION", where 1 is the version, POSITION is the router's position, and BODY is the
// following in base64url:
//
//	the join number and, unless that is 0, the member token
//	the topics, each with its digest, its flags, its history count and the order of its presence state;
//	    then the digest of that state, unless the order is 0; then the cursor of its retained events, if a flag announces one
//	in the same form, their retained values (eventid_values.go)
//	the events seen since the position
//	a list of events that is unused, but that release 0.14 expects, and the passed events
//	a checksum of the user, the preceding fields and the position
//
// A topic with retained events has no history, so the version of its value takes the place of the
// count, plus valueVersionOffset.
//
// Clients keep their ids during an upgrade and a rollback, so a release must read those of the
// previous one, and write what that can read.
//
// The checksum detects a damaged id and one of another user, but a client can compute it. Forging
// an id gains nothing: the topics come from the request and are authorized as usual, the router
// verifies the signature of the position, and it binds the member token to the user. The other
// fields only select what the client itself is sent.

const (
	eventIDPrefix = "1."

	memberTokenBytes = 12 // 16 characters in base64, the minimum of x_member
	// maxEventIDNumber bounds the numbers in an id, so that they remain valid WAMP integers when
	// they are incremented.
	maxEventIDNumber = 1 << 52
	maxPublicationID = 1 << 53
	// valueVersionOffset exceeds every history count.
	valueVersionOffset = 1 << 32
	// topicIndexShift is the offset of the topic's index in a topicEvent.
	topicIndexShift = 56
)

// The flags of a topic in an event id.
const (
	historyIsStaleFlag = 1 << iota
	hasRetainedFlag
	hasRetainedCursorFlag
	allTopicFlags = 1<<iota - 1
)

var eventIDEncoding = base64.RawURLEncoding.Strict()

// eventID is the decoded id of a server-sent event.
type eventID struct {
	joinNumber  uint64 // the number in x_member; 0 without presence
	memberToken [memberTokenBytes]byte
	topics      []topicProgress
	seen        []topicEvent
	// passed has the last retained events that have moved a cursor. Their publications may still be
	// in flight.
	passed   []topicEvent
	position string
}

// topicProgress is what the client has received of a kept topic, apart from its events.
type topicProgress struct {
	topicDigest    uint32
	stateDigest    uint32 // identifies the presence state that stateOrder belongs to
	stateOrder     uint64 // the value of x_order
	historyCount   uint64 // the value of last for which the client has a history; 0 if it has none
	historyIsStale bool   // a gap has followed that history
	hasRetained    bool   // the client has all retained events
	retainedCursor string // until then, it has those up to this topic; see keptTopic.cursorOf
	list           valueList
}

// topicEvent is a publication id together with an index into eventID.topics.
type topicEvent uint64

func newTopicEvent(topicIndex int, publication uint64) topicEvent {
	return topicEvent(uint64(topicIndex)<<topicIndexShift | publication)
}

func (e topicEvent) topicIndex() int     { return int(e >> topicIndexShift) }
func (e topicEvent) publication() uint64 { return uint64(e) & (1<<topicIndexShift - 1) }

func digestOf(text string) uint32 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint32(sum[:])
}

func userDigestOf(o reserve.Owner) uint32 { return digestOf(o.Realm + " " + o.User) }

func eventIDChecksum(userDigest uint32, body []byte, position string) uint32 {
	return crc32.Update(crc32.Update(userDigest, crc32.IEEETable, body), crc32.IEEETable, wamp.UnsafeBytes(position))
}

// appendText appends the id as the client gets it.
func (e *eventID) appendText(dst []byte, userDigest uint32) []byte {
	start := len(dst)
	dst = e.appendBody(dst) // dst also serves as scratch space, and the text then replaces the body
	dst = binary.BigEndian.AppendUint32(dst, eventIDChecksum(userDigest, dst[start:], e.position))

	textStart := len(dst)
	dst = eventIDEncoding.AppendEncode(append(dst, eventIDPrefix...), dst[start:textStart])
	dst = append(dst, '.')

	if e.position == "" || len(dst)-textStart+len(e.position) > sse.MaxIDBytes {
		return append(dst[:start], sse.UnusableID...)
	}
	return append(append(dst[:start], dst[textStart:]...), e.position...)
}

func (e *eventID) appendBody(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, e.joinNumber)
	if e.joinNumber != 0 {
		dst = append(dst, e.memberToken[:]...)
	}

	valueTopics, hasDetails := e.countValueTopics()
	dst = binary.AppendUvarint(dst, uint64(len(e.topics)+valueTopics))
	for i := range e.topics {
		dst = e.topics[i].appendTo(dst)
	}
	dst = e.appendValueTopics(dst, hasDetails)

	dst = appendTopicEvents(dst, e.seen)
	return appendTopicEvents(appendTopicEvents(dst, nil), e.passed)
}

func (p *topicProgress) appendTo(dst []byte) []byte {
	var flags byte
	if p.historyIsStale {
		flags |= historyIsStaleFlag
	}
	if p.hasRetained {
		flags |= hasRetainedFlag
	}
	if p.retainedCursor != "" {
		flags |= hasRetainedCursorFlag
	}

	dst = append(binary.BigEndian.AppendUint32(dst, p.topicDigest), flags)
	if p.list.isExact && len(p.list.values) > 0 {
		dst = binary.AppendUvarint(dst, min(p.list.values[0].version+valueVersionOffset, maxEventIDNumber))
	} else {
		dst = binary.AppendUvarint(dst, p.historyCount)
	}
	dst = binary.AppendUvarint(dst, p.stateOrder)

	if p.stateOrder != 0 {
		dst = binary.BigEndian.AppendUint32(dst, p.stateDigest)
	}
	if p.retainedCursor != "" {
		dst = append(binary.AppendUvarint(dst, uint64(len(p.retainedCursor))), p.retainedCursor...)
	}
	return dst
}

func appendTopicEvents(dst []byte, events []topicEvent) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(events)))
	for _, e := range events {
		dst = binary.BigEndian.AppendUint64(dst, uint64(e))
	}
	return dst
}

// parseEventID decodes a request's last event id. It returns an empty id and false if the text is
// unusable.
func parseEventID(text string, userDigest uint32) (eventID, bool) {
	rest, hasVersion := strings.CutPrefix(text, eventIDPrefix)
	encodedBody, position, _ := strings.Cut(rest, ".")
	// The position returns to the client in a line of the response, so it must not contain control
	// characters.
	if !hasVersion || position == "" || !sse.IsValidID(text) {
		return eventID{}, false
	}

	body, err := eventIDEncoding.DecodeString(encodedBody)
	end := len(body) - crc32.Size
	if err != nil || end < 0 ||
		binary.BigEndian.Uint32(body[end:]) != eventIDChecksum(userDigest, body[:end], position) {
		return eventID{}, false
	}

	r := eventIDReader{unread: body[:end]}
	id := eventID{position: position, joinNumber: r.readNumber(maxEventIDNumber)}
	if id.joinNumber != 0 {
		copy(id.memberToken[:], r.readBytes(memberTokenBytes))
	}
	id.topics = r.readTopics()

	id.seen = r.readEvents(len(id.topics))
	r.readEvents(len(id.topics))
	id.passed = r.readEvents(len(id.topics))

	if r.hasFailed || len(r.unread) > 0 || len(id.topics) == 0 {
		return eventID{}, false
	}
	return id, true
}

// eventIDReader reads the body of an event id. A read that fails returns zeros.
type eventIDReader struct {
	unread    []byte
	hasFailed bool
}

func (r *eventIDReader) readBytes(n int) []byte {
	if len(r.unread) < n {
		r.hasFailed = true
		return make([]byte, n)
	}
	b := r.unread[:n]
	r.unread = r.unread[n:]
	return b
}

func (r *eventIDReader) readNumber(limit uint64) uint64 {
	number, size := binary.Uvarint(r.unread)
	if size <= 0 || number > limit {
		r.hasFailed = true
		return 0
	}
	r.unread = r.unread[size:]
	return number
}

// readText reads a length, and that many bytes.
func (r *eventIDReader) readText() []byte {
	return r.readBytes(int(r.readNumber(uint64(len(r.unread)))))
}

// readTopics reads the topics, and the values that follow them.
func (r *eventIDReader) readTopics() (topics []topicProgress) {
	for range r.readNumber(maxTopicsInID) {
		p := r.readTopic()
		owner := slices.IndexFunc(topics, func(t topicProgress) bool { return t.topicDigest == ^p.topicDigest })

		ok := true
		switch {
		case p.topicDigest == valueDetailsDigest:
			ok = parseValueDetails([]byte(p.retainedCursor), topics)
		case owner >= 0:
			topics[owner].list = valueList{isOverflown: p.retainedCursor == ""}
			ok = topics[owner].list.parseVersions([]byte(p.retainedCursor))
		default:
			topics = append(topics, p)
		}
		r.hasFailed = r.hasFailed || !ok
	}
	return topics
}

func (r *eventIDReader) readTopic() (p topicProgress) {
	p.topicDigest = binary.BigEndian.Uint32(r.readBytes(4))
	flags := r.readNumber(allTopicFlags)
	p.historyIsStale = flags&historyIsStaleFlag != 0
	p.hasRetained = flags&hasRetainedFlag != 0

	if n := r.readNumber(maxEventIDNumber); n > valueVersionOffset {
		p.list = valueList{isExact: true, values: []listedValue{{value: value{version: n - valueVersionOffset}}}}
	} else {
		p.historyCount = n
	}

	p.stateOrder = r.readNumber(maxEventIDNumber)
	if p.stateOrder != 0 {
		p.stateDigest = binary.BigEndian.Uint32(r.readBytes(4))
	}
	if flags&hasRetainedCursorFlag != 0 {
		p.retainedCursor = string(r.readText())
	}
	return p
}

func (r *eventIDReader) readEvents(topicCount int) (events []topicEvent) {
	for range r.readNumber(uint64(len(r.unread) / 8)) {
		e := topicEvent(binary.BigEndian.Uint64(r.readBytes(8)))
		if e.topicIndex() >= topicCount || e.publication() == 0 || e.publication() > maxPublicationID {
			r.hasFailed = true
		}
		events = append(events, e)
	}
	return events
}
