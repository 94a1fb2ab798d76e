package pertopic

import (
	"math"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Requests and responses have one format, a sequence of MessagePack values. A section holds the
// data of one topic:
//
//	the sender's clock, then for each section: realm, topic, limits (events, bytes, age in ms), records, optionally dropSummary
//	a record: ordering timestamp, wall clock, frame
//	dropSummary, as a binary value: lastTrimmed (timestamp, id), eventLimit, byteLimit, evictedUpToTimestamp, clearedAt,
//	    and for each dropped sequence: sequence, n, timestamp, expiresAt
//
// A push has any number of sections. Its response has one without records for each topic of which
// the receiver has evicted a new event at once (declined.go). A read request has one section
// without records, and its response has at most one. offer.go and fetch.go describe the additional
// fields of offers and fetches. A node refuses the request kinds of a later link protocol.
// dropSummary were added in link protocol 4.

// maxTimestamp bounds times, so that arithmetic on them cannot overflow.
const maxTimestamp = 1 << 60

// typicalSectionBytes is the length of a section with one small event.
const typicalSectionBytes = 200

// topicSection holds some events of one topic. A decoded key aliases the message.
type topicSection struct {
	Key
	limits      route.TopicLimits
	records     []wire.HistoryRecord
	dropSummary *dropSummary // the record of the topic's dropped events; may be nil
}

// estimatedBytes estimates the length of a message with this section.
func (s topicSection) estimatedBytes() int {
	const messageOverhead, recordOverhead = 128, 24
	n := messageOverhead + len(s.Realm) + len(s.Topic)
	for _, r := range s.records {
		n += recordOverhead + len(r.Frame)
	}
	return n
}

func boolToUint(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func appendClock(dst []byte, now int64) []byte { return msgp.AppendUint64(dst, uint64(now)) }

func appendSection(dst []byte, s topicSection) []byte {
	dst = msgp.AppendString(msgp.AppendString(dst, s.Realm), s.Topic)
	dst = msgp.AppendUint64(msgp.AppendUint64(dst, uint64(s.limits.Events)), uint64(s.limits.Bytes))
	dst = msgp.AppendUint64(dst, uint64(s.limits.MaxAge.Milliseconds()))

	dst = msgp.AppendArrayHeader(dst, uint32(len(s.records)))
	for _, r := range s.records {
		dst = msgp.AppendString(msgp.AppendUint64(msgp.AppendUint64(dst, uint64(r.Stamp)), uint64(r.At)), r.Frame)
	}

	if s.dropSummary != nil {
		var scratch [128]byte
		dst = msgp.AppendBytes(dst, appendDropSummary(scratch[:0], s.dropSummary))
	}
	return dst
}

func appendDropSummary(dst []byte, m *dropSummary) []byte {
	dst = appendNumbers(dst, uint64(m.lastTrimmed.timestamp), m.lastTrimmed.id, uint64(m.eventLimit),
		uint64(m.byteLimit), uint64(m.evictedUpToTimestamp), uint64(m.clearedAt))
	for _, s := range m.droppedSequences {
		dst = appendNumbers(dst, s.Sequence, s.N, uint64(s.timestamp), uint64(max(s.expiresAt, 0)))
	}
	return dst
}

func appendNumbers(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = msgp.AppendUint64(dst, n)
	}
	return dst
}

func parseDropSummary(b []byte) (m *dropSummary, ok bool) {
	r := wire.Reader{Unread: b}
	m = &dropSummary{Bounds: Bounds{
		lastTrimmed:          logPosition{int64(r.ReadUint(maxTimestamp)), r.ReadUint(wamp.MaxID)},
		eventLimit:           int(r.ReadUint(route.MaxTopicHistoryEvents)),
		byteLimit:            int(r.ReadUint(route.MaxHistoryBytes)),
		evictedUpToTimestamp: int64(r.ReadUint(maxTimestamp)),
		clearedAt:            int64(r.ReadUint(maxTimestamp)),
	}}

	for len(r.Unread) > 0 && !r.HasFailed && len(m.droppedSequences) < maxDroppedSequences {
		key := wire.PublicationKey{Sequence: r.ReadUint(math.MaxUint64), N: r.ReadUint(math.MaxUint64)}
		m.droppedSequences = append(m.droppedSequences,
			lastDroppedPublication{key, int64(r.ReadUint(maxTimestamp)), int64(r.ReadUint(maxTimestamp))})
	}
	return m, !r.HasFailed && len(r.Unread) == 0
}

// parseMessage decodes a message. Each record is a recorded publication to the topic of its
// section, and aliases b.
func parseMessage(b []byte) (clock int64, sections []topicSection, ok bool) {
	r := wire.Reader{Unread: b}
	clock = int64(r.ReadUint(maxTimestamp))

	var f wire.Frame
	for len(r.Unread) > 0 {
		s := topicSection{Key: Key{wamp.UnsafeString(r.ReadText()), wamp.UnsafeString(r.ReadText())}}
		s.limits.Events = int(r.ReadUint(route.MaxTopicHistoryEvents))
		s.limits.Bytes = int(r.ReadUint(route.MaxHistoryBytes))
		s.limits.MaxAge = time.Duration(r.ReadUint(maxTimestamp/uint64(time.Millisecond))) * time.Millisecond

		count := r.ReadArrayLength(route.MaxTopicHistoryEvents)
		if count > 0 {
			s.records = make([]wire.HistoryRecord, 0, count)
		}
		for range count {
			stamp := r.ReadUint(maxTimestamp)
			at := r.ReadUint(maxTimestamp)
			frame := r.ReadText()
			if f.Parse(frame) != nil || !f.Kind.Publishes() || f.Flags&wire.FlagRecordedInHistory == 0 {
				return 0, nil, false
			}
			if (Key{wamp.UnsafeString(f.Realm), wamp.UnsafeString(f.URI)}) != s.Key {
				return 0, nil, false
			}

			s.records = append(s.records, wire.HistoryRecord{
				Stamp: int64(stamp),
				At:    int64(at),
				ID:    f.ID,
				Key:   f.Key(),
				Frame: wamp.UnsafeString(frame),
			})
		}

		if msgp.NextType(r.Unread) == msgp.BinType {
			encoded, rest, err := msgp.ReadBytesZC(r.Unread)
			m, ok := parseDropSummary(encoded)
			if err != nil || !ok {
				return 0, nil, false
			}
			s.dropSummary = m
			r.Unread = rest
		}

		if sections == nil {
			sections = make([]topicSection, 0, min(1+len(r.Unread)/typicalSectionBytes, maxIdleBacklogTopics))
		}
		sections = append(sections, s)
	}
	return clock, sections, !r.HasFailed
}
