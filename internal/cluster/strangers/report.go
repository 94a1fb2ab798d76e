package strangers

import (
	"fmt"
	"math"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/route/wire"
)

// maxListLength bounds each list in a report. The database keeps 100 holders, and a cluster has at
// most 128 nodes.
const maxListLength = 256

// ProcessID returns the id under which an incarnation holds the lease.
func ProcessID(nonce uint64) string { return fmt.Sprintf("%016x", nonce) }

// NameID returns the id of a holder that uses version 1 of the schema's functions, which record
// only its name.
func NameID(node string) string { return "node " + node }

// Holder is a process that has completed rows. Its times are on the cluster loop's clock.
type Holder struct {
	Process  string
	BeganAt  int64  // when it first took the lease
	WorkedAt int64  // when it last completed rows
	Stamp    uint64 // the database's value for WorkedAt, which does not vary between reports
}

// Exposure records until when a node may have issued positions that skip a stranger's events.
type Exposure struct {
	Node  uint64 // its Host.PositionIssuer
	Until int64
}

// report is the body of wire.RequestRelayReport. A later release may append fields.
type report struct {
	realm     string
	sender    string
	beganAt   int64
	earlier   []Holder
	peers     []uint64 // the incarnations that the sender has been linked with
	suspects  []uint64 // those that may be exposed, and for which the sender does not wait
	exposures []Exposure
}

func (r *report) encode(now int64) []byte {
	b := appendAge(msgp.AppendString(msgp.AppendString(nil, r.realm), r.sender), r.beganAt, now)
	b = msgp.AppendArrayHeader(b, uint32(len(r.earlier)))
	for _, h := range r.earlier {
		b = msgp.AppendUint64(msgp.AppendString(b, h.Process), h.Stamp)
		b = appendAge(appendAge(b, h.BeganAt, now), h.WorkedAt, now)
	}

	for _, list := range [][]uint64{r.peers, r.suspects} {
		b = msgp.AppendArrayHeader(b, uint32(len(list)))
		for _, nonce := range list {
			b = msgp.AppendUint64(b, nonce)
		}
	}
	return appendExposures(b, r.exposures, now)
}

func parseReport(b []byte, now int64) (r report, ok bool) {
	in := &wire.Reader{Unread: b}
	r = report{realm: string(in.ReadText()), sender: string(in.ReadText()), beganAt: readTime(in, now)}
	for range in.ReadArrayLength(maxListLength) {
		r.earlier = append(r.earlier, Holder{
			Process:  string(in.ReadText()),
			Stamp:    in.ReadUint(math.MaxUint64),
			BeganAt:  readTime(in, now),
			WorkedAt: readTime(in, now),
		})
	}

	for _, list := range []*[]uint64{&r.peers, &r.suspects} {
		for range in.ReadArrayLength(maxListLength) {
			*list = append(*list, in.ReadUint(math.MaxUint64))
		}
	}
	r.exposures = readExposures(in, now)
	return r, !in.HasFailed
}

// response is the response to a report.
type response struct {
	stage     stage
	exposures []Exposure
}

func (r *response) encode(now int64) []byte {
	return appendExposures(msgp.AppendUint64(nil, uint64(r.stage)), r.exposures, now)
}

func parseResponse(b []byte, now int64) (r response, ok bool) {
	in := &wire.Reader{Unread: b}
	r = response{stage(in.ReadUint(math.MaxUint8)), readExposures(in, now)}
	return r, !in.HasFailed
}

func appendExposures(b []byte, all []Exposure, now int64) []byte {
	b = msgp.AppendArrayHeader(b, uint32(len(all)))
	for _, e := range all {
		b = appendAge(msgp.AppendUint64(b, e.Node), e.Until, now)
	}
	return b
}

func readExposures(in *wire.Reader, now int64) (all []Exposure) {
	for range in.ReadArrayLength(maxListLength) {
		all = append(all, Exposure{in.ReadUint(math.MaxUint64), readTime(in, now)})
	}
	return all
}

func appendAge(b []byte, at, now int64) []byte { return msgp.AppendUint64(b, uint64(max(now-at, 0))) }

func readTime(in *wire.Reader, now int64) int64 { return now - int64(in.ReadUint(math.MaxInt64)) }
