package bridge

import (
	"encoding/binary"
	"slices"
)

// A reader rejects an id with further fields, but ignores the topics that its request lacks. The
// values therefore take the place of the cursor in further topics:
//
//   - The names and versions of a pattern's values have the complement of the pattern's digest. They
//     are empty for an overflown list.
//   - One last topic, with valueDetailsDigest, has the rest for each topic in turn: for an overflown
//     list its unlistedDigest, names and versions, and then the digest of each value.

const (
	// maxValueListBytes limits the valueLists of one id together.
	maxValueListBytes = 2 << 10
	// listedValueBytes is the most that a version and the length of a name take in an id.
	listedValueBytes = 10
	// valueListMemoryBytes estimates the memory of a stream's valueLists.
	valueListMemoryBytes = 8 << 10

	valueDetailsDigest = 0
	// maxTopicsInID includes the further topics.
	maxTopicsInID = 2 * maxStreamTopics
)

// valueList holds the retained values that a client has got through a subscription.
type valueList struct {
	values      []listedValue
	isExact     bool // the subscription has at most one value
	isOverflown bool // the client has values that are not listed

	// If hasDigest is set, the unlisted values are those of the other topics up to the cursor, and
	// unlistedDigest combines the digests of these topics.
	hasDigest      bool
	unlistedDigest uint32
}

type listedValue struct {
	value
	name      string // the topic, without keptTopic.namePrefix
	isInOrder bool   // this response has had it as a retained event, in the order of the topics
}

func (l *valueList) indexOf(name string) int {
	return slices.IndexFunc(l.values, func(v listedValue) bool { return v.name == name })
}

func (l *valueList) size() (bytes int) {
	if l.isExact {
		return 0
	}

	for _, v := range l.values {
		bytes += len(v.name) + listedValueBytes
	}
	return bytes
}

func (l *valueList) needsTopic() bool { return !l.isExact && (l.isOverflown || len(l.values) > 0) }

// countValueTopics returns the number of further topics, and whether the last one has the details.
func (e *eventID) countValueTopics() (count int, hasDetails bool) {
	for i := range e.topics {
		l := &e.topics[i].list
		if l.needsTopic() {
			count++
		}
		hasDetails = hasDetails || l.hasDigest || len(l.values) > 0
	}

	if !hasDetails || len(e.topics)+count >= maxTopicsInID {
		return count, false
	}
	return count + 1, true
}

func (e *eventID) appendValueTopics(dst []byte, hasDetails bool) []byte {
	for i := range e.topics {
		p := &e.topics[i]
		if !p.list.needsTopic() {
			continue
		}

		dst = appendValueTopicHead(dst, ^p.topicDigest)
		start := len(dst)
		if !p.list.isOverflown {
			dst = p.list.appendVersions(dst)
		}
		dst = insertLength(dst, start)
	}
	if !hasDetails {
		return dst
	}

	dst = appendValueTopicHead(dst, valueDetailsDigest)
	start := len(dst)
	for i := range e.topics {
		dst = e.topics[i].list.appendDetails(dst)
	}
	return insertLength(dst, start)
}

func appendValueTopicHead(dst []byte, digest uint32) []byte {
	return append(binary.BigEndian.AppendUint32(dst, digest), hasRetainedCursorFlag, 0, 0)
}

// insertLength puts the length of dst[start:] before it.
func insertLength(dst []byte, start int) []byte {
	var buffer [binary.MaxVarintLen64]byte
	return slices.Insert(dst, start, binary.AppendUvarint(buffer[:0], uint64(len(dst)-start))...)
}

func (l *valueList) appendVersions(dst []byte) []byte {
	var previous uint64
	for _, v := range l.values {
		dst = append(binary.AppendUvarint(dst, uint64(len(v.name))), v.name...)
		dst = binary.AppendVarint(dst, int64(v.version-previous))
		previous = v.version
	}
	return dst
}

func (l *valueList) appendDetails(dst []byte) []byte {
	if l.isOverflown {
		start := len(dst)
		if l.hasDigest {
			dst = l.appendVersions(binary.BigEndian.AppendUint32(dst, l.unlistedDigest))
		}
		dst = insertLength(dst, start)
	}

	for _, v := range l.values {
		dst = append(dst, byte(v.digest>>16), byte(v.digest>>8), byte(v.digest))
	}
	return dst
}

// parseVersions decodes what appendVersions has written.
func (l *valueList) parseVersions(encoded []byte) (ok bool) {
	r := eventIDReader{unread: encoded}
	var version uint64
	for len(r.unread) > 0 {
		name := string(r.readText())
		difference, size := binary.Varint(r.unread)
		if r.hasFailed || size <= 0 {
			return false
		}

		r.unread = r.unread[size:]
		version += uint64(difference)
		l.values = append(l.values, listedValue{value: value{version: version}, name: name})
	}
	return l.size() <= maxValueListBytes
}

// parseValueDetails completes the lists of topics.
func parseValueDetails(encoded []byte, topics []topicProgress) (ok bool) {
	r := eventIDReader{unread: encoded}
	for i := range topics {
		l := &topics[i].list
		if l.isOverflown && !l.parseOverflown(r.readText()) {
			return false
		}

		for j := range l.values {
			b := r.readBytes(digestBytes)
			l.values[j].digest = uint32(b[0])<<16 | uint32(b[1])<<8 | uint32(b[2])
		}
	}
	return !r.hasFailed && len(r.unread) == 0
}

func (l *valueList) parseOverflown(encoded []byte) (ok bool) {
	*l = valueList{isOverflown: true, hasDigest: len(encoded) > 0}
	if !l.hasDigest {
		return true
	}

	r := eventIDReader{unread: encoded}
	l.unlistedDigest = binary.BigEndian.Uint32(r.readBytes(4))
	return !r.hasFailed && l.parseVersions(r.unread)
}
