package broker

import (
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// admitFromRelay is the last check of a publication of the PostgreSQL relay, and applies the
// relay's options to its frame. If it returns false, it has refused m.
//
// The relay sends a batch without waiting for responses. If a later event were delivered after a
// refused one, the retry of the refused one would count as a duplicate.
func (p *publisherSequences) admitFromRelay(
	b *Broker,
	slot uint32,
	m *codec.Message,
	f *wire.Frame,
	to *topicMatches,
) bool {
	isFirst, isHeld, original := readRelayOptions(f.Serializer, m)
	f.Pass = codec.Passthrough{}
	if isHeld {
		f.Filter.Has |= topics.ExcludesTemporarily
	}

	if original != 0 {
		// A held copy has the id under which the histories store the event.
		var originalFrame wire.Frame
		p.lastSequence.AssignPublicationID(b.core.Now, &originalFrame, original)
		f.ID = originalFrame.ID
		f.MarkAsHeldCopy(originalFrame.Once.N)
	}

	if !isFirst && m.Request != p.nextRelayRequest {
		b.core.FailRequest(slot, m.Type, m.Request, wamp.ErrRelaySkipped, "the preceding event was not accepted")
		return false
	}
	if to.historyDisks != 0 && !b.eventRecovery.withheldAcks.admit(slot, m, f, to.historyLimits, b.core.Now) {
		return false
	}

	p.nextRelayRequest = m.Request + 1
	return true
}

func readRelayOptions(s wamp.Serializer, m *codec.Message) (isFirst, isHeld bool, original uint64) {
	if m.Pass.N == 0 { // the parser collects the unknown options that start with x_
		return false, false, 0
	}

	codec.EachDictEntry(s, m.Dict, func(key string, value []byte) {
		switch key {
		case wamp.OptionRelayFirst:
			isFirst = true
		case wamp.OptionRelayHeld:
			isHeld = true
		case wamp.OptionRelayCopyOf:
			original, _ = codec.ReadValue(s, value).(uint64)
		}
	})
	return isFirst, isHeld, original
}
