package tail

import (
	"maps"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"
)

const (
	// PollInterval is how often a viewer's node collects the records.
	PollInterval = 250 * time.Millisecond
	// leaseDuration is how long a tap outlasts its last poll.
	leaseDuration = 5 * time.Second
	// MaxViewers limits the taps of a worker.
	MaxViewers = 8

	// A tap's allowance is its worker's share of maxClusterBytesPerPoll, up to
	// maxWorkerBytesPerPoll. Each kind of record has an allowance of its own, so that a flood of
	// publications does not hide a refusal.
	maxClusterBytesPerPoll = 512 << 10
	maxWorkerBytesPerPoll  = 24 << 10
	// maxInspectionsPerPoll limits the messages and subscribers that a worker examines for a tap.
	// It bounds the cost of a filter that selects few of them.
	maxInspectionsPerPoll = 16384
	// maxOpenCalls limits the calls whose responses a tap waits for.
	maxOpenCalls = 1024
	// slowCallDelay is the time after which a call without a response gets a preliminary record.
	slowCallDelay = time.Second
)

// Taps holds the taps of one worker, or those of the client ports. The zero value has none.
type Taps struct {
	taps    []*tap
	scratch []byte
}

type tap struct {
	Request
	expiresAt int64
	allowance int
	openCalls map[uint64]*openCall

	// Each poll resets these fields.
	section     Section
	usedBytes   [numKinds]int
	inspections [numKinds]int
}

type openCall struct {
	Record
	hidesResult, wasReported bool
}

// IsActive reports whether there are taps. A caller checks it before it builds a record.
func (t *Taps) IsActive() bool { return len(t.taps) != 0 }

// Poll installs, renews or removes a tap on one of a node's workers, and returns its records. If
// wantsMore is true, Inspect may now accept URIs that it has declined.
func (t *Taps) Poll(now int64, q Request, workers int) (s Section, wantsMore bool) {
	t.expire(now)
	i := slices.IndexFunc(t.taps, func(x *tap) bool { return x.Viewer == q.Viewer })
	switch {
	case q.Stop && i >= 0:
		t.taps = slices.Delete(t.taps, i, i+1)
		return Section{}, false
	case q.Stop, i < 0 && len(t.taps) == MaxViewers:
		return Section{}, false
	case i < 0:
		i = len(t.taps)
		t.taps = append(t.taps, &tap{Request: q, openCalls: map[uint64]*openCall{}, section: Section{number: 1}})
	}

	x := t.taps[i]
	t.reportSlowCalls(now, x)
	s = x.section
	*x = tap{
		Request:   x.Request,
		expiresAt: now + int64(leaseDuration),
		openCalls: x.openCalls,
		section:   Section{number: s.number + 1},
		allowance: min(maxClusterBytesPerPoll/max(int(q.Nodes)*workers, 1), maxWorkerBytesPerPoll),
	}
	return s, s.number == 1 || s.skipped.has(Publish) || s.skipped.has(Call)
}

func (t *Taps) expire(now int64) {
	t.taps = slices.DeleteFunc(t.taps, func(x *tap) bool { return now >= x.expiresAt })
}

// Inspect reports whether a tap needs to see a message of the kind Publish or Call. If not, the
// worker may ignore that URI until Poll reports otherwise.
func (t *Taps) Inspect(now int64, k Kind, realm, uri string) (isWanted bool) {
	t.expire(now)
	for _, x := range t.taps {
		if x.section.skipped.has(k) || !x.coversURI(realm, uri) {
			continue
		}
		x.inspections[k]++
		if x.inspections[k] > maxInspectionsPerPoll {
			x.section.skipped |= 1 << k
		} else {
			isWanted = true
		}
	}
	return isWanted
}

// InspectReceivers reports whether a tap needs an Event record for each of a publication's n
// receivers.
func (t *Taps) InspectReceivers(realm, uri string, n int) (isWanted bool) {
	for _, x := range t.taps {
		if x.User != "" && !x.section.skipped.has(Publish) && x.coversURI(realm, uri) {
			x.inspections[Publish] += n
			isWanted = true
		}
	}
	return isWanted
}

// Add copies a record to the taps that select it.
func (t *Taps) Add(r *Record) {
	t.expire(r.At)
	for _, x := range t.taps {
		if x.admits(r) {
			x.usedBytes[r.Kind] += t.write(x, r)
		}
	}
}

// admits reports whether the tap selects a record and has capacity for it.
func (t *tap) admits(r *Record) bool {
	if t.section.skipped.has(r.Kind) || !t.selects(r) {
		return false
	}
	if t.usedBytes[r.Kind] > t.allowance || (r.Kind == Call && len(t.openCalls) == maxOpenCalls) {
		t.section.skipped |= 1 << r.Kind
		return false
	}
	return true
}

func (t *Taps) write(x *tap, r *Record) (size int) {
	t.scratch = appendRecord(t.scratch[:0], r, x.Payloads)
	x.section.records = msgp.AppendStringFromBytes(x.section.records, t.scratch)
	return len(t.scratch)
}

// BeginCall holds the record of a call until EndCall. If the call may contain credentials, neither
// its payload nor its result is recorded.
func (t *Taps) BeginCall(id uint64, r *Record, mayContainCredentials bool) {
	for _, x := range t.taps {
		if x.admits(r) {
			t.scratch = appendRecord(t.scratch[:0], r, x.Payloads && !mayContainCredentials)
			x.usedBytes[Call] += len(t.scratch)
			copied, _ := parseRecord(slices.Clone(t.scratch))
			x.openCalls[id] = &openCall{Record: copied, hidesResult: mayContainCredentials}
		}
	}
}

// EndCall records the outcome of a call, unless it already has one.
func (t *Taps) EndCall(now int64, id uint64, errorURI, text string, result Payload) {
	for _, x := range t.taps {
		if len(x.openCalls) == 0 || x.openCalls[id] == nil {
			continue
		}

		c := x.openCalls[id]
		delete(x.openCalls, id)

		c.Duration = now - c.At
		c.At = now
		c.Error = errorURI
		c.Text = text
		if x.Payloads && !c.hidesResult {
			c.Result = result
		}

		x.usedBytes[Call] += len(errorURI) + len(text) + len(c.Result.Raw)
		t.write(x, &c.Record)
	}

	t.expire(now)
}

func (t *Taps) reportSlowCalls(now int64, x *tap) {
	for _, id := range slices.Sorted(maps.Keys(x.openCalls)) {
		if c := x.openCalls[id]; !c.wasReported && now-c.At >= int64(slowCallDelay) {
			c.wasReported = true
			r := c.Record
			r.At = c.At + int64(slowCallDelay)
			r.Duration = int64(slowCallDelay)
			r.Text = "no result yet"
			t.write(x, &r)
		}
	}
}
