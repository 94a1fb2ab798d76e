package dealer

import (
	"slices"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// DelayedProcedures returns the procedures of a session's first few pending invocations.
func (d *Dealer) DelayedProcedures(slot uint32) (uris []string) {
	const maxExamined, maxListed = 256, 8

	examined := 0
	d.openInvocations.EachOfSession(inflight.Slot(slot), func(v *inflight.Invocation) bool {
		if r := d.registrations.get(slot, v.Registration); r != nil {
			uri := traffic.TruncateName(r.uri)
			if !slices.Contains(uris, uri) {
				uris = append(uris, uri)
			}
		}

		examined++
		return examined < maxExamined && len(uris) < maxListed
	})
	return uris
}

// recordFinalResponse records the duration of a call that is getting its final response, and
// releases the charge for the call's stored data.
func (d *Dealer) recordFinalResponse(c *inflight.Call) {
	if c.Kept != 0 || c.Waits {
		d.releaseCallData(c, 0)
	}
	if c.Since != 0 {
		d.core.Stats.CallTimes.Add(d.core.Now - c.Since)
	}
	if c.Tag&traffic.SharedRegistrationFlag != 0 {
		d.core.TrafficMeter.RecordCalleeSuccess(c.Tag, calleeOf(c), d.core.Now-c.Since)
		c.Tag &^= traffic.SharedRegistrationFlag
	}
	d.core.TrafficMeter.EndCall(c.Tag, d.core.Now-c.Since)
}

// countCall counts a call in the traffic meter when no valid reference to its procedure's counters
// is cached. It stores the new reference in p, the procedure's cache entry, unless p is nil or a
// tap watches it. A call of a private procedure counts under the public one, and is not timed,
// because a read waits for items by design.
func (d *Dealer) countCall(c *inflight.Call, realm *route.Realm, m *codec.Message, p *cachedProcedure) {
	public := wamp.PublicProcedure(wamp.UnsafeString(m.URI))
	isWatched := d.core.Tail.IsActive() && d.core.Tail.OnCall(uint32(c.Caller), c.ID, realm, public, m.Payload)
	ref := d.core.TrafficMeter.FindProcedure(session.TrafficRealmOf(realm), wamp.UnsafeBytes(public))

	if len(public) != len(m.URI) {
		c.Since = 0
		c.Tag = ref.BeginUntimedCall()
		return
	}

	if p != nil && !isWatched {
		p.trafficCounters = ref
	}
	c.Tag = ref.BeginCall()
}

// countFailedCall counts a call that is about to end in an error. A cancellation by the caller is
// not a failure.
func (d *Dealer) countFailedCall(c *inflight.Call, source session.ErrorSource, uri, text string) {
	if source == session.FromRouter {
		d.core.Tail.OnCallEnd(c.ID, uri, text)
	}
	if c.Tag == 0 || c.State == inflight.Killing {
		return
	}

	s := &d.core.Sessions.BySlot[c.Caller]
	f := traffic.CallFailure{At: d.core.Now, URI: uri, Text: text, Caller: s.ID, CallerAuthID: s.AuthID}
	// These errors mean that the router has found no callee. The call still names the last callee
	// that was tried, but the failure must not be attributed to that callee.
	noCallee := source == session.FromRouter &&
		(uri == wamp.ErrUnavailable || uri == wamp.ErrNoAvailableCallee || uri == wamp.ErrNoSuchProcedure)
	if !noCallee {
		f.Callee = calleeOf(c)
	}

	d.core.Stats.CallErrors[source]++
	d.core.TrafficMeter.FailCall(c.Tag, session.TrafficRealmOf(s.Realm), &f)
	c.Tag &^= traffic.SharedRegistrationFlag
}

// errorTextExtractor holds the buffer into which the text of a callee's error is extracted for
// traffic reports. Extraction allocates only for a text that contains escape sequences and does not
// fit in the buffer.
type errorTextExtractor struct {
	codec.Transcoder
	buf [8 << 10]byte
}

// describeCalleeError returns the URI and text under which a callee's ERROR is counted. For a
// resumable call, these are the handler's, and a canceled run is not a failure. The text is valid
// until the next call.
func (d *Dealer) describeCalleeError(c *inflight.Call, f *wire.Frame) (uri, text string, isFailure bool) {
	if c.Tag&traffic.UntimedFlag != 0 {
		if uri, text, ok := handlerErrorOf(f); ok {
			return uri, text, uri != wamp.ErrCanceled
		}
	}

	if d.errorTextExtractor == nil {
		d.errorTextExtractor = new(errorTextExtractor)
	}
	preview := d.errorTextExtractor.PreviewPayload(d.errorTextExtractor.buf[:], f.Serializer, f.Payload)
	return wamp.UnsafeString(f.URI), wamp.UnsafeString(preview), true
}

// markForPerCalleeMetrics marks a call to be counted per callee in the traffic meter, if its
// registration has several callees.
func markForPerCalleeMetrics(c *inflight.Call, r *procedures.Registration) {
	if len(r.Callees) > 1 && c.Tag != 0 && c.Tag&traffic.UntimedFlag == 0 {
		c.Tag |= traffic.SharedRegistrationFlag
	}
}

func calleeOf(c *inflight.Call) traffic.Callee {
	return traffic.Callee{Session: c.Callee, Node: c.Node}
}

// maxCallsExaminedPerReport is how many calls in flight a traffic report examines for callees that
// do not respond.
const maxCallsExaminedPerReport = 1 << 15

// CountCallsInFlight adds the calls in flight to the next traffic report. It skips progressive
// calls and calls with progressive results, which are expected to take long.
func (d *Dealer) CountCallsInFlight(now int64) {
	callsLeftToExamine := min(d.outgoingCalls.Len(), maxCallsExaminedPerReport)
	for slot := 0; slot < len(d.core.Sessions.BySlot) && callsLeftToExamine > 0; slot++ {
		d.outgoingCalls.EachOfSession(inflight.Slot(slot), func(c *inflight.Call) bool {
			if c.Tag&traffic.SharedRegistrationFlag != 0 && !c.ReceiveProgress && !c.Progressive {
				d.core.TrafficMeter.RecordCalleeStillBusy(c.Tag, calleeOf(c), now-c.Since)
			}
			callsLeftToExamine--
			return callsLeftToExamine > 0
		})
	}
}
