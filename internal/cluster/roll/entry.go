package roll

import (
	"cmp"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route/wire"
)

// The entries are encoded as a sequence of MessagePack values:
//
//	the format in 9 bytes, then for each entry: name, epoch, incarnation, state, hasDisk, age in milliseconds
//
// The format number takes 9 bytes so that a stored roll never has the length of a stored clock, and
// cannot be mistaken for one.
const formatVersion = 1

const (
	// maxEntries bounds the roll. Beyond it, the oldest entry of a node without events (see
	// entry.countsAsEmpty) is dropped.
	maxEntries = 4096
	// maxEpoch and maxEntryAge prevent arithmetic overflow.
	maxEpoch    = 1 << 62
	maxEntryAge = 100 * 365 * 24 * time.Hour
)

type nodeState uint8

const (
	mayHoldEvents nodeState = iota
	processEnded            // the node's process has ended, but its disk may have events
	holdsNoEvents           // the node counts as having no events
	handedOver              // like holdsNoEvents, and the node's peers have confirmed all of its events
)

// status is the information that a node announces about itself.
type status struct {
	incarnation uint64 // the epoch of the node's gossip.Incarnation
	state       nodeState
	hasDisk     bool // the node writes per-topic histories to a disk
}

type entry struct {
	name  string
	epoch uint64
	status
	changedAt int64 // when the epoch or state changed, by this node's monotonic clock

	learnedAt    int64 // when this node received the entry
	wasConnected bool  // this node has been connected to the incarnation
	// hasOnlyRefused is true if refused connections are this node's only evidence that the process
	// has ended.
	hasOnlyRefused bool
}

// countsAsEmpty reports whether the node counts as having no events, so that reads need not query
// it.
func (e *entry) countsAsEmpty() bool { return e.state >= holdsNoEvents }

// supersedes reports whether e replaces another entry of the same name. Two processes can choose
// the same epoch.
func (e *entry) supersedes(other *entry) bool {
	return cmp.Or(cmp.Compare(e.epoch, other.epoch), cmp.Compare(e.incarnation, other.incarnation),
		cmp.Compare(e.state, other.state)) > 0
}

// revealsLossOf reports whether e, which supersedes an earlier entry, shows that its node has left
// without a handover.
func (e *entry) revealsLossOf(earlier *entry) bool {
	return earlier.state == mayHoldEvents &&
		(e.incarnation != earlier.incarnation || e.state == processEnded || e.state == holdsNoEvents)
}

func appendFormatVersion(dst []byte) []byte {
	return append(dst, 0xcf, 0, 0, 0, 0, 0, 0, 0, formatVersion)
}

func appendEntry(dst []byte, e entry, now int64) []byte {
	dst = msgp.AppendString(dst, e.name)
	for _, n := range [...]uint64{e.epoch, e.incarnation, uint64(e.state)} {
		dst = msgp.AppendUint64(dst, n)
	}
	return appendAge(appendFlag(dst, e.hasDisk), time.Duration(now-e.changedAt))
}

func parseEntries(b []byte, now int64) (entries []entry, ok bool) {
	r := wire.Reader{Unread: b}
	if r.ReadUint(formatVersion) != formatVersion {
		return nil, false
	}

	for len(r.Unread) > 0 && len(entries) < maxEntries {
		e := entry{name: string(r.ReadText()), epoch: r.ReadUint(maxEpoch)}
		e.status = status{
			incarnation: r.ReadUint(maxEpoch),
			state:       nodeState(r.ReadUint(uint64(handedOver))),
			hasDisk:     r.ReadUint(1) == 1,
		}
		e.changedAt = now - readAge(&r)
		entries = append(entries, e)
	}
	return entries, !r.HasFailed && len(r.Unread) == 0
}

func appendAge(dst []byte, age time.Duration) []byte {
	return msgp.AppendUint64(dst, uint64(min(age, maxEntryAge).Milliseconds()))
}

func readAge(r *wire.Reader) int64 {
	return int64(r.ReadUint(uint64(maxEntryAge.Milliseconds()))) * int64(time.Millisecond)
}

func appendFlag(dst []byte, isSet bool) []byte {
	if isSet {
		return msgp.AppendUint64(dst, 1)
	}
	return msgp.AppendUint64(dst, 0)
}
