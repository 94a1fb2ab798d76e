package history

import (
	"math"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// Whether an event fits in a history depends only on the event and the configuration. The
// publisher's worker can therefore report it in PUBLISHED without asking the replicas, and a retry
// gets the same report on every node.

// Oversize describes an event that is too large for a history. The zero value means that the event
// fits.
type Oversize struct {
	Bytes int // the event's encoded size, including its topic and options
	Limit int // the largest size that the history accepts
}

// TooLarge reports whether the event does not fit.
func (o Oversize) TooLarge() bool { return o.Bytes > o.Limit }

func checkSize(bytes, limit int) Oversize {
	limit = max(min(limit, route.MaxHistoryEventBytes), 0)
	if bytes > limit {
		return Oversize{Bytes: bytes, Limit: limit}
	}
	return Oversize{}
}

// TooLargeForAny reports whether a publication matches one of the histories without per_topic, and
// is too large for it. It may overwrite the capacity of scratch.
func TooLargeForAny(histories []route.HistoryConfig, f *wire.Frame, scratch []byte) bool {
	if len(histories) == 0 || FiltersBySessionID(&f.Filter) {
		return false
	}

	payload := f.Payload.Raw
	f.Payload.Raw = nil
	bytes := len(wire.AppendWithoutSequenceFields(scratch[:0], f)) + len(payload) - f.Filter.TemporaryBytes()
	f.Payload.Raw = payload

	topic := wamp.UnsafeString(f.URI)
	for i := range histories {
		c := &histories[i]
		h := topics.History{BytesMax: c.WithDefaults().Bytes}
		if checkSize(bytes, h.MaxBodyBytes(topic)).TooLarge() && c.Matches(topic) {
			return true
		}
	}
	return false
}

// AppendRecordFrame encodes a publication for a history with per_topic. It omits the date and the
// version, because such a history has its own timestamps.
func AppendRecordFrame(dst []byte, f *wire.Frame) []byte {
	once, flags := f.Once, f.Flags
	f.Flags &^= wire.FlagDated | wire.FlagVersioned
	f.Once = once.InHistory()
	if f.IsHeldCopy() {
		dst = wire.AppendFrame(dst, new(f.ReleaseFrame()))
	} else {
		dst = wire.AppendFrame(dst, f)
	}
	f.Once, f.Flags = once, flags
	return dst
}

// CheckRecordSize checks the size of a publication against a history with per_topic. frameBytes is
// the length of the output of AppendRecordFrame. Each attempt of an x_once publication has another
// source and sequence number, so these count with their largest size.
func CheckRecordSize(f *wire.Frame, frameBytes int, limits route.TopicLimits) Oversize {
	if f.Flags&wire.FlagOnceSequence != 0 {
		frameBytes += wire.UnusedUintBytes(f.Node) + wire.UnusedUintBytes(f.Number)
	}
	return checkSize(frameBytes-f.Filter.TemporaryBytes(), limits.Bytes)
}

// Fits reports whether a history with per_topic accepts a publication that has its sequence number.
func Fits(f *wire.Frame, limits route.TopicLimits) bool {
	if f.IsHeldCopy() { // its record has no payload
		return true
	}

	var scratch [256]byte
	header := *f
	header.Payload.Raw = nil
	return !CheckRecordSize(f, len(AppendRecordFrame(scratch[:0], &header))+len(f.Payload.Raw), limits).TooLarge()
}

// MaxRecordBytes returns the largest size that AppendRecordFrame can produce for a publication that
// has no sequence number yet. It may overwrite the capacity of scratch.
func MaxRecordBytes(f *wire.Frame, scratch []byte) int {
	if f.IsHeldCopy() {
		f = new(f.ReleaseFrame())
	}

	largest := *f
	largest.Flags |= wire.FlagRecordedInHistory
	largest.Node = math.MaxUint64
	largest.Worker = math.MaxUint8
	largest.Number = math.MaxUint64
	largest.Payload.Raw = nil
	return len(AppendRecordFrame(scratch[:0], &largest)) + len(f.Payload.Raw)
}
