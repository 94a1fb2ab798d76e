package durable

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"kleeblatt/internal/route/wire"
)

// FormatVersion is the version of the encoding of keys and values. Released routers read this
// encoding, so a change that they would misread needs a new number.
const FormatVersion = 1

// RecordKind is the type of a record. It determines the format of the record's id and value.
type RecordKind byte

const (
	// KindClock is the kind of the record that holds the wall-clock time of the last commit, in
	// milliseconds, in 8 bytes. That record has no realm and no id. Other metadata records use this
	// kind too (see SettingsKey and TopicBoundsKey), because code that reads the time ignores
	// values of another length. A backup has only some of the records of this kind (see
	// BelongsInBackup).
	KindClock RecordKind = 'c'
	// KindHistory is the kind of an event in a history without per_topic. The record's id is the
	// output of history.AppendName and a sequence number in 8 bytes. Its value is encoded by
	// history.AppendEvents.
	KindHistory RecordKind = 'h'
	// KindRetained is the kind of a retained event, or of the record that one was deleted. The
	// record's id is topics.RetainedEvent.Key, and its value is encoded by wire.AppendRetained.
	KindRetained RecordKind = 'r'
	// KindTopicEvent is an event of a history with per_topic. The id consists of the topic, a
	// space, wire.HistoryRecord.Stamp and the publication id. The value consists of
	// wire.HistoryRecord.Stamp, the wall-clock time and the frame. Each number has 8 bytes.
	KindTopicEvent RecordKind = 't'
	// KindRevocation is a revocation entry. The record's id consists of the kind and the id of a
	// revocation.Key, and its value is encoded by revocation.AppendEntry.
	KindRevocation RecordKind = 'v'
)

// SettingsKey is the key of the optional record that holds the settings under which the node wrote
// the store. Package cluster defines the record's value.
const SettingsKey = string(rune(KindClock)) + "\x00\x00settings"

// RollKey is the key of the record that lists the other nodes with a store. It is optional, and
// package roll defines its value.
const RollKey = string(rune(KindClock)) + "\x00\x00roll"

// HorizonKey is the key of the optional record that holds since when the store has all revocations.
// Package cluster defines its value.
const HorizonKey = string(rune(KindClock)) + "\x00\x00horizon"

// maxIDBytes is the length beyond which a record's id is replaced by its hash. Only ids that
// contain a long recipient filter are that long.
const maxIDBytes = 8 << 10

// Key returns the key of a record.
func Key(kind RecordKind, realm, id string) string {
	if len(id) > maxIDBytes {
		digest := sha256.Sum256([]byte(id))
		id = string(digest[:])
	}

	head := [...]byte{byte(kind), byte(len(realm) >> 8), byte(len(realm))}
	return string(head[:]) + realm + id
}

// ParseKey splits a record's key. It returns the kind 0 if the key is malformed.
func ParseKey(key string) (kind RecordKind, realm, id string) {
	if len(key) < 3 {
		return 0, "", ""
	}
	end := 3 + int(key[1])<<8 + int(key[2])
	if end > len(key) {
		return 0, "", ""
	}
	return RecordKind(key[0]), key[3:end], key[end:]
}

// EncodeUint64 encodes an integer in 8 big-endian bytes, for a record's id or value.
func EncodeUint64(n uint64) string {
	return string(binary.BigEndian.AppendUint64(make([]byte, 0, 8), n))
}

// ParseUint64 decodes the output of EncodeUint64.
func ParseUint64(s string) (n uint64, ok bool) {
	if len(s) != 8 {
		return 0, false
	}
	return binary.BigEndian.Uint64([]byte(s)), true
}

// TopicEventKey returns the key of an event in the history of a topic.
func TopicEventKey(realm, topic string, e wire.HistoryRecord) string {
	return Key(KindTopicEvent, realm, topic+" "+EncodeUint64(uint64(e.Stamp))+EncodeUint64(e.ID))
}

// TopicEventValue returns the value for TopicEventKey.
func TopicEventValue(e wire.HistoryRecord) string {
	return EncodeUint64(uint64(e.Stamp)) + EncodeUint64(uint64(e.At)) + e.Frame
}

// ParseTopicEvent decodes the output of TopicEventValue. It neither parses the frame nor sets the
// ID.
func ParseTopicEvent(value string) (e wire.HistoryRecord, ok bool) {
	if len(value) < 16 {
		return e, false
	}

	stamp, _ := ParseUint64(value[:8])
	at, _ := ParseUint64(value[8:16])
	return wire.HistoryRecord{Stamp: int64(stamp), At: int64(at), Frame: value[16:]}, true
}

// TopicBoundsKey returns the key of the record that holds the wire.Bounds of a topic's history. The
// key consists of the kind Clock, which release 0.3 ignores, the realm, and the topic as its id.
func TopicBoundsKey(realm, topic string) string { return Key(KindClock, realm, topic) }

// IsTopicBounds reports whether a key is from TopicBoundsKey.
func IsTopicBounds(key string) bool {
	kind, realm, _ := ParseKey(key)
	return kind == KindClock && realm != "" && !IsTestament(key)
}

const testamentIDPrefix = " testament "

// TestamentKey returns the key of a retained testament that has not been published. Its value is
// encoded by tables.AppendHandoffItem. Releases 0.4 to 0.9 take the record for malformed bounds and
// delete it, so it cannot become outdated during a downgrade.
func TestamentKey(realm string, publication uint64) string {
	return Key(KindClock, realm, testamentIDPrefix+EncodeUint64(publication))
}

// IsTestament reports whether a key is from TestamentKey.
func IsTestament(key string) bool {
	kind, _, id := ParseKey(key)
	return kind == KindClock && strings.HasPrefix(id, testamentIDPrefix)
}

// TopicBoundsValue returns the value for TopicBoundsKey: the length of the topic in 8 bytes, the
// topic, and the encoded bounds.
func TopicBoundsValue(topic string, bounds []byte) string {
	return EncodeUint64(uint64(len(topic))) + topic + string(bounds)
}

// ParseTopicBounds decodes the output of TopicBoundsValue. The results are empty if value is
// malformed.
func ParseTopicBounds(value string) (topic, bounds string) {
	n, ok := ParseUint64(value[:min(len(value), 8)])
	if !ok || n > uint64(len(value)-8) {
		return "", ""
	}
	return value[8 : 8+n], value[8+n:]
}

// IsUrgent reports whether a record comes first when space is short: a tombstone, a revocation, or
// metadata, which includes the bounds of a cleared history.
func (r Record) IsUrgent() bool {
	kind, _, _ := ParseKey(r.Key)
	if kind != KindRetained {
		return (kind == KindClock && !IsTestament(r.Key)) || kind == KindRevocation
	}

	var f wire.Frame
	x, err := wire.ParseElement(r.Value)
	return err == nil && f.Parse([]byte(x.Frame)) == nil && f.Flags&wire.FlagTombstone != 0
}

// SortByKey sorts records by key, and returns them.
func SortByKey(records []Record) []Record {
	slices.SortFunc(records, func(a, b Record) int { return strings.Compare(a.Key, b.Key) })
	return records
}
