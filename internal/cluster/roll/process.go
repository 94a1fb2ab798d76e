package roll

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route/wire"
)

// The process records are encoded as a sequence of MessagePack values, for peers and for the data
// directory:
//
//	for each record: name, epoch, incarnation, state, hasGeneratedName, discardCount, age in milliseconds
//
// processRecord.isReplaced is this bit of discardCount. The stored format has no other place for
// it. In the state released, the bit is processRecord.endedBeforeRelease, which releases before
// 0.13 drop.
const replacedBit = 1 << 61

// maxProcessRecords bounds the records. Beyond it, the oldest one of a node that is not expected
// back is dropped. Such records do not expire, because they override the outdated ones that an old
// data directory brings back.
const maxProcessRecords = 1024

type processState uint8

const (
	running   processState = iota // the process may serve sessions
	crashed                       // its machine refuses connections
	bypassed                      // it has crashed, and access has since been withdrawn without it
	stopped                       // it has shut down gracefully, or cannot return under its name or at its address
	released                      // the other nodes have forgotten it after Config.ForgetAfter
	forgotten                     // an operator has forgotten it
)

// Process is one incarnation of a node.
type Process struct {
	Name        string
	Incarnation uint64
}

// processRecord is the state of the latest known process of a name.
type processRecord struct {
	Process
	epoch            uint64
	state            processState
	hasGeneratedName bool
	discardCount     uint64 // how often the process has discarded copies of topics
	changedAt        int64  // when the epoch or state changed, by this node's monotonic clock
	// isReplaced is true if the other nodes have replaced the copies of the process during its
	// current absence (replaced.go). changedAt is then the start of that absence.
	isReplaced bool
	// endedBeforeRelease is true if the state is released, and the process had crashed or stopped.
	endedBeforeRelease bool

	isFromDisk bool // this node has loaded the record, and has not heard of a change since
}

// isExpected reports whether the node counts as absent while it is not connected.
func (p *processRecord) isExpected() bool { return p.state <= bypassed }

func (p *processRecord) hasCrashed() bool { return p.state == crashed || p.state == bypassed }

func (p *processRecord) supersedes(other *processRecord) bool {
	return cmp.Or(
		cmp.Compare(p.epoch, other.epoch),
		cmp.Compare(p.Incarnation, other.Incarnation),
		cmp.Compare(p.state, other.state),
		cmp.Compare(p.discardCount, other.discardCount),
	) > 0
}

// showsReturnOf reports whether p, which supersedes an earlier record, shows that the node is back
// after its presumed end.
func (p *processRecord) showsReturnOf(earlier *processRecord) bool {
	// Both the node itself and a peer that sees it end a proof with a new epoch. So does the
	// release, which is no return.
	if earlier.isReplaced {
		return p.epoch > earlier.epoch && p.state < released
	}
	return earlier.Process == p.Process && earlier.state != running && p.state == running
}

// processTable holds the process records.
type processTable struct {
	records  []processRecord // sorted by name
	revision uint64          // increases whenever a record changes
}

func (t *processTable) indexOf(name string) (i int, found bool) {
	return slices.BinarySearchFunc(t.records, name, func(p processRecord, name string) int {
		return strings.Compare(p.Name, name)
	})
}

// get returns the record of a name, or nil. It is valid until a record is added.
func (t *processTable) get(name string) *processRecord {
	if i, found := t.indexOf(name); found {
		return &t.records[i]
	}
	return nil
}

func (t *processTable) put(p processRecord) {
	t.revision++

	i, found := t.indexOf(p.Name)
	if found {
		t.records[i] = p
		return
	}

	t.records = slices.Insert(t.records, i, p)
	if len(t.records) > maxProcessRecords {
		t.dropOldest()
	}
}

func (t *processTable) dropOldest() {
	oldest := 0
	for i := range t.records {
		p := &t.records[i]
		o := &t.records[oldest]
		if (!p.isExpected() && o.isExpected()) || (p.isExpected() == o.isExpected() && p.changedAt < o.changedAt) {
			oldest = i
		}
	}

	t.records = slices.Delete(t.records, oldest, oldest+1)
}

// putRunning stores a record that supersedes the current one of its name.
func (t *processTable) putRunning(p processRecord, now int64) {
	p.epoch = min(p.Incarnation, maxEpoch)
	if known := t.get(p.Name); known != nil {
		p.epoch = epochAfter(known.epoch, p.Incarnation)
	}

	p.changedAt = now
	t.put(p)
}

func (t *processTable) appendEncoded(dst []byte, now int64) []byte {
	for _, p := range t.records {
		dst = msgp.AppendString(dst, p.Name)
		for _, n := range [...]uint64{p.epoch, p.Incarnation, uint64(p.state)} {
			dst = msgp.AppendUint64(dst, n)
		}

		if p.isReplaced || p.endedBeforeRelease {
			p.discardCount |= replacedBit
		}
		dst = msgp.AppendUint64(appendFlag(dst, p.hasGeneratedName), p.discardCount)
		dst = appendAge(dst, time.Duration(now-p.changedAt))
	}
	return dst
}

func parseProcessRecords(b []byte, now int64) (records []processRecord, ok bool) {
	r := wire.Reader{Unread: b}
	for len(r.Unread) > 0 && len(records) < maxProcessRecords {
		var p processRecord
		p.Name = string(r.ReadText())
		p.epoch = r.ReadUint(maxEpoch)
		p.Incarnation = r.ReadUint(maxEpoch)
		p.state = processState(r.ReadUint(uint64(forgotten)))
		p.hasGeneratedName = r.ReadUint(1) == 1
		count := r.ReadUint(maxEpoch)
		p.discardCount = count &^ replacedBit
		p.isReplaced = count&replacedBit != 0 && p.state < released
		p.endedBeforeRelease = count&replacedBit != 0 && p.state == released
		p.changedAt = now - readAge(&r)

		records = append(records, p)
	}

	return records, !r.HasFailed && len(r.Unread) == 0
}
