package wire

import (
	"cmp"
	"slices"
	"strings"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// sequenceFlags are the flags whose fields order a publication relative to others.
const sequenceFlags = FlagInReplayBuffer | FlagOnceSequence | FlagRecordedInHistory

// MaxOnceSequenceDependencies is the maximum length of OnceSequencePosition.After, which lists the
// workers that accepted earlier publications of the same publisher sequence.
const MaxOnceSequenceDependencies = 3

// Source is one worker of one node incarnation. It numbers its publications.
type Source struct {
	Node   uint64 // the random number that identifies the node's incarnation
	Worker uint8
}

// OnceSequenceDependency records how far a publisher sequence got at a worker (Source) that its
// publisher used earlier. N is the position in the sequence of the last publication that this
// worker accepted, and Number is the worker's own sequence number for that publication.
type OnceSequenceDependency struct {
	Source
	Number, N uint64
}

// OnceSequencePosition places a publication in its publisher's sequence.
type OnceSequencePosition struct {
	Sequence uint64                   // a keyed hash of the publisher's secret sequence name
	N        uint64                   // the publication's number in its sequence, starting at 1
	After    []OnceSequenceDependency // the most recent workers that accepted earlier publications of the sequence
	// the highest number in the sequence accepted by workers that are too old to be listed in After
	Older uint64
}

// IsRepeat reports whether the publisher has sent the publication again after its acknowledgement.
// That is marked by a last dependency whose N is 0, and whose Number is the age in milliseconds.
func (o *OnceSequencePosition) IsRepeat() bool {
	return len(o.After) > 0 && o.After[len(o.After)-1].N == 0
}

// repeatInHistory marks a repeat in OnceSequencePosition.Older of a HistoryRecord. It keeps the size
// of all attempts equal.
const repeatInHistory = 1

// InHistory returns the position as a HistoryRecord has it. The dependencies only order live
// events, and differ between the attempts of one publication.
func (o *OnceSequencePosition) InHistory() OnceSequencePosition {
	stored := OnceSequencePosition{Sequence: o.Sequence, N: o.N}
	if o.IsRepeat() {
		stored.Older = repeatInHistory
	}
	return stored
}

// HistoryRecord is a publication in the history of its topic.
type HistoryRecord struct {
	Stamp int64          // orders the topic's events; see package pertopic
	At    int64          // the cluster's wall clock at the publisher's node, in Unix milliseconds
	ID    uint64         // the publication id
	Key   PublicationKey // identifies the publication across retries
	Frame string         // the publication as an encoded frame, with FlagRecordedInHistory set
}

// IsRepeat is OnceSequencePosition.IsRepeat for a recorded publication.
func (r *HistoryRecord) IsRepeat() bool {
	// The frame of a repeat has the mark, followed by the length of After. Searching for these bytes
	// costs much less than parsing.
	if r.Key.Sequence == 0 || !strings.Contains(r.Frame, string([]byte{repeatInHistory, 0})) {
		return false
	}

	var f Frame
	return f.Parse(wamp.UnsafeBytes(r.Frame)) == nil && f.Once.Older == repeatInHistory
}

// HistoryTruncation describes the events that the history of a topic no longer has.
type HistoryTruncation struct {
	Truncated bool // a limit has dropped older events
	// EvictedUpToStamp is the highest HistoryRecord.Stamp of the events that may be missing
	// although they fit the history's limits, or 0 if none are.
	EvictedUpToStamp int64
	// LastDropped lists the latest publication that the history has dropped of each publisher
	// sequence. It may be nil, and is a pointer so that the type stays comparable.
	LastDropped *[]PublicationKey
}

// HasDropped reports whether the history has dropped an x_once publication, or a later one of its
// sequence.
func (t HistoryTruncation) HasDropped(k PublicationKey) bool {
	return t.LastDropped != nil && slices.ContainsFunc(*t.LastDropped, func(last PublicationKey) bool {
		return last.Sequence == k.Sequence && last.N >= k.N
	})
}

// PublicationKey is equal for a publication and its retries, and differs for all other
// publications.
type PublicationKey struct {
	Sequence uint64 // the hash of the publisher sequence, as in OnceSequencePosition.Sequence; 0 without x_once
	N        uint64 // the number in the publisher sequence; without x_once, the publication's random id
}

// Key returns the key of a publication.
func (f *Frame) Key() PublicationKey {
	if f.Flags&FlagOnceSequence != 0 {
		return PublicationKey{f.Once.Sequence, f.Once.N}
	}
	return PublicationKey{N: f.ID}
}

// Compare orders keys.
func (k PublicationKey) Compare(other PublicationKey) int {
	return cmp.Or(cmp.Compare(k.Sequence, other.Sequence), cmp.Compare(k.N, other.N))
}

// Source returns the worker that gave the publication its sequence number. The frame must have
// FlagInReplayBuffer or FlagRecordedInHistory.
func (f *Frame) Source() Source { return Source{f.Node, f.Worker} }

// AppendWithoutSequenceFields appends the encoded publication without its sequence number, its
// x_once fields, its date and its version. Retained events and histories store publications in this
// form, which every protocol version can decode.
func AppendWithoutSequenceFields(dst []byte, f *Frame) []byte {
	flags := f.Flags
	f.Flags &^= sequenceFlags | filterFlags
	dst = AppendFrame(dst, f)
	f.Flags = flags
	return dst
}

func appendSequenceFields(dst []byte, f *Frame) []byte {
	if f.Flags&(FlagInReplayBuffer|FlagRecordedInHistory) != 0 {
		dst = appendUint(dst, f.Node)
		dst = append(dst, f.Worker)
		dst = appendUint(dst, f.Number)
	}

	if o := &f.Once; f.Flags&FlagOnceSequence != 0 {
		dst = appendUint(dst, o.Sequence)
		dst = appendUint(dst, o.N)
		dst = appendUint(dst, o.Older)
		dst = append(dst, byte(len(o.After)))
		for _, d := range o.After {
			dst = appendUint(dst, d.Node)
			dst = append(dst, d.Worker)
			dst = appendUint(dst, d.Number)
			dst = appendUint(dst, d.N)
		}
	}
	return dst
}

func (r *Reader) readSequenceFields(f *Frame) {
	const any = 1<<64 - 1
	if f.Flags&(FlagInReplayBuffer|FlagRecordedInHistory) != 0 {
		f.Node = r.ReadUint(any)
		f.Worker = uint8(r.ReadUint(topics.MaxWorkers - 1))
		f.Number = r.ReadUint(any)
	}

	if o := &f.Once; f.Flags&FlagOnceSequence != 0 {
		o.Sequence = r.ReadUint(any)
		o.N = r.ReadUint(any)
		o.Older = r.ReadUint(any)
		o.After = o.After[:0]
		for n := r.ReadUint(MaxOnceSequenceDependencies); n > 0; n-- {
			o.After = append(o.After, OnceSequenceDependency{
				Source{r.ReadUint(any), uint8(r.ReadUint(topics.MaxWorkers - 1))}, r.ReadUint(any), r.ReadUint(any),
			})
		}
	}
}

// IsEventStoreMessage reports whether a frame is a message between event stores.
func IsEventStoreMessage(frame []byte) bool {
	return len(frame) > 1 && Kind(frame[1]) == EventStoreMessage
}
