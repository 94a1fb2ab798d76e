package pertopic

import (
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Requests and responses have one format, a sequence of MessagePack values:
//
//	the sender's clock, then for each section: realm, topic, limits (events, bytes, age in ms), records
//	a record: stamp, wall clock, frame
//
// A push has any number of sections, and its response none. A read has one without records, and its response at most one.
// A node refuses the kinds of a later link protocol.
const (
	// These belong to link protocol 3.
	QuestionPush wire.QuestionKind = 40 + iota
	QuestionRead

	// These belong to link protocol 4.
	QuestionHandOver // a push of topics that the receiver has become a keeper of
	QuestionAwait    // has no sections; its response follows the last QuestionHandOver
)

// maxNumber bounds times, so that arithmetic on them cannot overflow.
const maxNumber = 1 << 60

// section is some events of one topic. A decoded key aliases the message.
type section struct {
	Key
	limits  route.TopicLimits
	records []wire.Record
}

func appendClock(dst []byte, now int64) []byte { return msgp.AppendUint64(dst, uint64(now)) }

func appendSection(dst []byte, s section) []byte {
	dst = msgp.AppendString(msgp.AppendString(dst, s.Realm), s.Topic)
	dst = msgp.AppendUint64(msgp.AppendUint64(dst, uint64(s.limits.Events)), uint64(s.limits.Bytes))
	dst = msgp.AppendUint64(dst, uint64(s.limits.MaxAge.Milliseconds()))
	dst = msgp.AppendArrayHeader(dst, uint32(len(s.records)))
	for _, r := range s.records {
		dst = msgp.AppendString(msgp.AppendUint64(msgp.AppendUint64(dst, uint64(r.Stamp)), uint64(r.At)), r.Frame)
	}
	return dst
}

// parseMessage decodes a message. Each record is a recorded publication to the topic of its section.
func parseMessage(b []byte) (clock int64, sections []section, ok bool) {
	r := wire.Reader{B: b}
	clock = int64(r.Num(maxNumber))
	var f wire.Frame
	for len(r.B) > 0 {
		s := section{Key: Key{wamp.Text(r.Text()), wamp.Text(r.Text())}}
		s.limits.Events, s.limits.Bytes = int(r.Num(route.MaxTopicEvents)), int(r.Num(route.MaxHistoryBytes))
		s.limits.MaxAge = time.Duration(r.Num(maxNumber/uint64(time.Millisecond))) * time.Millisecond
		for range r.Count(route.MaxTopicEvents) {
			stamp, at, frame := r.Num(maxNumber), r.Num(maxNumber), r.Text()
			if f.Parse(frame) != nil || !f.Kind.Publishes() || f.Flags&wire.FlagRecorded == 0 || (Key{wamp.Text(f.Realm), wamp.Text(f.URI)}) != s.Key {
				return 0, nil, false
			}
			s.records = append(s.records, wire.Record{Stamp: int64(stamp), At: int64(at), ID: f.ID, Key: f.Key(), Frame: string(frame)})
		}
		sections = append(sections, s)
	}
	return clock, sections, !r.Bad
}
