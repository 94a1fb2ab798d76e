package tail

import (
	"math"

	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"

	"github.com/tinylib/msgp/msgp"
)

// Requests and reports are sequences of MessagePack numbers and strings. Decoders ignore further
// values at the end of a request, a report and a record, and records of unknown kinds, so later
// versions can add them.

// Request is the body of wire.RequestTail.
type Request struct {
	Viewer uint64 // a random number that identifies the taps
	Filter
	Nodes uint64 // the number of nodes that share maxClusterBytesPerPoll
	Stop  bool   // removes the taps
}

const (
	flagPayloads = 1 << iota
	flagStop
)

// Encode returns the encoded request.
func (r *Request) Encode() []byte {
	var flags uint64
	if r.Payloads {
		flags |= flagPayloads
	}
	if r.Stop {
		flags |= flagStop
	}

	return appendTexts(appendNumbers(nil, r.Viewer, r.Nodes, flags), r.Realm, r.User, r.Prefix)
}

// ParseRequest decodes a request. The result does not alias b.
func ParseRequest(b []byte) (Request, error) {
	r := wire.Reader{Unread: b}
	q := Request{Viewer: r.ReadUint(math.MaxUint64), Nodes: r.ReadUint(math.MaxUint16)}
	flags := r.ReadUint(math.MaxUint64)
	q.Payloads = flags&flagPayloads != 0
	q.Stop = flags&flagStop != 0
	readTexts(&r, &q.Realm, &q.User, &q.Prefix)
	return q, r.Err()
}

// Section holds the records of one tap since its previous poll.
type Section struct {
	number  uint64 // counts the tap's polls from 1; 0 if there is no tap
	skipped kindSet
	records []byte
}

// Report is a node's response to a Request.
type Report struct {
	Now       int64     // the node's monotonic clock
	Sections  []Section // one for each worker, by index, and then that of the client ports
	PeerNames []string  // by slot
	// UnknownRealm is the filter's realm if the node does not serve it.
	UnknownRealm string
}

// Encode returns the encoded report.
func (r *Report) Encode() []byte {
	b := appendNumbers(nil, uint64(r.Now), uint64(len(r.Sections)))
	var names []string // only records refer to them
	for _, s := range r.Sections {
		b = msgp.AppendStringFromBytes(appendNumbers(b, s.number, uint64(s.skipped)), s.records)
		if len(s.records) > 0 {
			names = r.PeerNames
		}
	}

	b = appendTexts(appendNumbers(b, uint64(len(names))), names...)
	return appendTexts(b, r.UnknownRealm)
}

// parseReport decodes a report, and the records of each of its sections. The results alias b.
func parseReport(b []byte) (p Report, records [][]Record, err error) {
	r := wire.Reader{Unread: b}
	p.Now = int64(r.ReadUint(math.MaxInt64))

	p.Sections = make([]Section, r.ReadUint(topics.MaxWorkers+1))
	records = make([][]Record, len(p.Sections))
	for i := range p.Sections {
		p.Sections[i] = Section{r.ReadUint(math.MaxUint64), kindSet(r.ReadUint(math.MaxUint64)), r.ReadText()}
		for list := (wire.Reader{Unread: p.Sections[i].records}); len(list.Unread) > 0; {
			record, err := parseRecord(list.ReadText())
			if err != nil {
				return p, nil, err
			}
			if record.Kind < numKinds {
				records[i] = append(records[i], record)
			}
		}
	}

	p.PeerNames = make([]string, r.ReadUint(topics.MaxNodes))
	for i := range p.PeerNames {
		readTexts(&r, &p.PeerNames[i])
	}

	readTexts(&r, &p.UnknownRealm)
	return p, records, r.Err()
}

func appendRecord(b []byte, r *Record, withPayloads bool) []byte {
	b = appendNumbers(b, uint64(r.Kind), uint64(r.At), r.Session, r.Publication, r.Sent, r.Excluded, r.Withheld,
		r.Workers)
	if r.Kind == Delivery {
		return b
	}

	b = appendNumbers(b, uint64(max(r.Duration, 0)))
	b = appendTexts(b, r.Realm, r.User, r.Action, r.URI, r.Error, r.Text, wamp.UnsafeString(r.NodeSlots))
	for _, p := range [...]Payload{r.Payload, r.Result} {
		if !withPayloads {
			p.Raw = nil
		}
		b = msgp.AppendStringFromBytes(appendNumbers(b, p.Size, uint64(p.Serializer), uint64(p.N)), p.Raw)
	}
	return appendTexts(b, r.Agent)
}

func parseRecord(b []byte) (x Record, err error) {
	r := wire.Reader{Unread: b}
	x.Kind = Kind(r.ReadUint(math.MaxUint8))
	x.At = int64(r.ReadUint(math.MaxInt64))
	for _, n := range [...]*uint64{&x.Session, &x.Publication, &x.Sent, &x.Excluded, &x.Withheld, &x.Workers} {
		*n = r.ReadUint(math.MaxUint64)
	}
	if x.Kind == Delivery || x.Kind >= numKinds {
		return x, r.Err()
	}

	x.Duration = int64(r.ReadUint(math.MaxInt64))
	readTexts(&r, &x.Realm, &x.User, &x.Action, &x.URI, &x.Error, &x.Text)
	x.NodeSlots = r.ReadText()
	for _, p := range [...]*Payload{&x.Payload, &x.Result} {
		p.Size = r.ReadUint(math.MaxUint64)
		p.Serializer = wamp.Serializer(r.ReadUint(wamp.SerializerBound - 1))
		p.N = uint8(r.ReadUint(2))
		p.Raw = r.ReadText()
	}

	readTexts(&r, &x.Agent)
	return x, r.Err()
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = msgp.AppendUint64(b, n)
	}
	return b
}

func appendTexts(b []byte, texts ...string) []byte {
	for _, s := range texts {
		b = msgp.AppendString(b, s[:min(len(s), MaxTextBytes)])
	}
	return b
}

func readTexts(r *wire.Reader, texts ...*string) {
	for _, s := range texts {
		b := r.ReadText()
		*s = string(b[:min(len(b), MaxTextBytes)])
	}
}
