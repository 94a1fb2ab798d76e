package worker

import (
	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/eventstore/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// noSlot is no session of this worker.
const noSlot = ^uint32(0)

// onPublish routes one publication: to the receivers of this worker, once to each other worker and once to
// each other node that has any. Nobody passes it on further.
func (w *Worker) onPublish(slot uint32, m *codec.Message) {
	s := &w.slots.sessions[slot]
	o := &m.Options
	// it has to be announced (PPT-02)
	if passesThrough(o) && s.roles.PublisherFeatures&wamp.FeaturePayloadPassthru == 0 {
		w.violate(slot, notPassthru)
		return
	}
	acknowledge := o.Has&codec.OptAcknowledge != 0 && o.Acknowledge
	var stream *eventstore.Stream
	if o.Has&(codec.OptOnce|codec.OptAfter) != 0 { // first, so that x_after counts even if the publication fails
		var why string
		if stream, why = w.streamOf(slot, o); why != "" {
			w.failPublish(slot, m, acknowledge, wamp.ErrInvalidArgument, why)
			return
		}
	}
	x := w.cache.current(s.realm)
	to := w.cache.cached(x, m.URI)
	if to == nil && (!validURI(m.URI, wamp.Exact, s.realm.StrictURI) || wamp.Reserved(m.URI)) {
		w.failPublish(slot, m, acknowledge, wamp.ErrInvalidURI, w.whyNoTopic(m.URI, s.realm))
		return
	}
	named, may := w.authorized(slot, auth.Publish, wamp.Exact, m)
	if !may {
		return
	}
	if to == nil {
		to = w.cache.lookup(x, m.URI)
	}
	disclose, allowed := s.discloses(o)
	if !allowed {
		w.failPublish(slot, m, acknowledge, wamp.ErrDiscloseMeDisallowed, "")
		return
	}
	if w.hooks.active != nil && !w.mayPublish(slot, m, acknowledge) {
		return
	}
	f := &w.scratch.request
	f.Kind = wire.Publish
	f.Flags = publishFlags(o, disclose || named)
	f.Realm, f.URI = wamp.Octets(s.realm.Name), m.URI
	f.ID = w.randomID()
	f.From = s.publisher(f.Flags)
	f.Serializer, f.Pass, f.Payload = w.slots.receivers[slot].serializer, m.Pass, m.Payload
	f.Filter.Has = 0
	if o.Has&codec.OptFilters != 0 {
		f.Filter = filterOf(o)
	}
	if stream != nil {
		stream.Stamp(w.now, f, o.StreamNumber)
	}
	if o.RetainRequired {
		w.retainFirst(slot, m, f, stream)
		return
	}
	w.number(f, to, acknowledge)
	w.stats.Published++
	// Authorizers and hooks may decide each message anew.
	if w.deliver(f, s.realm, to, slot, 0) && plainMessage(m) && s.role.Authorizer == nil && w.hooks.active == nil {
		w.fanout.streak.begin(slot, s.realm, x, m.URI, to)
	}
	w.handOver(f, to, slot)
	if f.Flags&wire.FlagRetain != 0 {
		w.retain(f, s.realm, o)
		w.awaitLinks(slot)
	}
	if acknowledge {
		w.acknowledge(slot, m.Request, f, stream)
	}
}

// number gives a publication of this worker the next number. The frame carries it only if the topic is kept or has a
// history of its own, to which it is then added. acknowledge says that a PUBLISHED follows.
func (w *Worker) number(f *wire.Frame, to *matches, acknowledge bool) {
	f.Number = w.recovery.store.Next()
	if len(to.kept) > 0 || to.recorded {
		w.sequence(f, to, acknowledge)
	}
}

func (w *Worker) sequence(f *wire.Frame, to *matches, acknowledge bool) {
	source := w.recovery.store.Source()
	if f.Node, f.Worker = source.Node, source.Worker; len(to.kept) > 0 {
		f.Flags |= wire.FlagNumbered
	}
	if to.recorded && !history.NamesSessions(&f.Filter) {
		f.Flags |= wire.FlagRecorded
		if acknowledge {
			w.recovery.acks.awaited++
		}
		w.proposeSession(route.Op{Kind: route.OpRecord, Element: string(w.encode(f)), Awaited: acknowledge})
	}
}

// publishFlags are the flags of a publication with these options.
func publishFlags(o *codec.Options, disclose bool) (flags uint16) {
	if o.Has&codec.OptExcludeMe == 0 || o.ExcludeMe {
		flags |= wire.FlagExcludeMe
	}
	if disclose {
		flags |= wire.FlagDisclose
	}
	if o.Has&(codec.OptRetain|codec.OptRetainRequired|codec.OptRetainFor) != 0 && (o.Retain || o.RetainRequired || o.RetainFor != 0) {
		flags |= wire.FlagRetain
	}
	return flags
}

// handOver sends a publication of this worker to the other workers and nodes that have receivers: the same
// bytes to all, and to the replay buffers.
func (w *Worker) handOver(f *wire.Frame, to *matches, slot uint32) {
	others := to.workers &^ w.me
	if others == 0 && to.nodes.Empty() && len(to.kept) == 0 {
		return
	}
	frame := w.encode(f)
	if len(to.kept) > 0 {
		w.buffer(f, frame, to.kept)
	}
	for i := range others.Each {
		w.post(i, frame)
	}
	if to.nodes.Empty() {
		return
	}
	if slot != noSlot && !w.limits.SkipSlowLinks {
		for n := range to.nodes.Each {
			if w.peers.lagging.Has(n) {
				w.pauseForNode(slot, n)
			}
		}
	}
	w.forwardToAll(to.nodes, frame)
}

// buffer appends a publication to the replay buffers. One that is too large leaves a placeholder, so that only the
// subscribers who miss it get a gap, and earlier events stay.
func (w *Worker) buffer(f *wire.Frame, frame []byte, keys []uint64) {
	if len(frame) > eventstore.MaxEventBytes {
		void := *f
		void.Flags, void.Pass, void.Payload = f.Flags|wire.FlagVoid, codec.Pass{}, codec.Payload{}
		frame = w.encode(&void)
	}
	w.recovery.store.Append(w.now, frame, keys)
}

// failPublish answers a PUBLISH that wants an answer; others fail in silence (PUB-04).
func (w *Worker) failPublish(slot uint32, m *codec.Message, acknowledge bool, uri, text string) {
	if acknowledge {
		w.deny(slot, m, uri, text)
	}
}

// onPublishFrame delivers to this worker's receivers what a session of another worker published.
func (w *Worker) onPublishFrame(node route.NodeSlot, f *wire.Frame) {
	if w.fanout.streak.frameGoesOn(f) {
		w.sendAll(f, w.fanout.streak.realm, w.fanout.streak.to, false)
		return
	}
	realm := w.config.Realms.Get(wamp.Text(f.Realm))
	if realm == nil {
		return
	}
	x := w.cache.current(realm)
	to := w.cache.cached(x, f.URI)
	if to == nil {
		if !realm.Served() {
			return
		}
		if !validURI(f.URI, wamp.Exact, realm.StrictURI) {
			w.stats.BadFrames++
			return
		}
		to = w.cache.lookup(x, f.URI)
	}
	if w.deliver(f, realm, to, noSlot, node) && plainFrame(f) {
		w.fanout.streak.begin(noSlot, realm, x, f.URI, to)
	}
}

// discloses says whether the session is to be named to others, and whether it may ask for it.
func (s *session) discloses(o *codec.Options) (disclose, allowed bool) {
	asks := o.Has&codec.OptDiscloseMe != 0 && o.DiscloseMe
	switch s.realm.Disclosure {
	case route.DiscloseAlways:
		return true, true
	case route.DiscloseNever:
		return false, !asks
	}
	return asks, true
}

// publisher is the session as a publication tells of it: its names travel only when they are to be shown.
func (s *session) publisher(flags uint16) wire.Identity {
	i := s.identity()
	if flags&wire.FlagDisclose == 0 {
		i.AuthID, i.AuthRole = nil, nil
	}
	return i
}

func (s *session) identity() wire.Identity {
	return wire.Identity{Session: s.id, AuthID: wamp.Octets(s.authID), AuthRole: wamp.Octets(s.authRole), Trust: s.role.trust}
}

// filterOf is the PUBLISH options' six lists.
func filterOf(o *codec.Options) broker.Filter {
	f := broker.Filter{
		Exclude: o.Exclude, Eligible: o.Eligible,
		ExcludeAuthID: o.ExcludeAuthID, ExcludeAuthRole: o.ExcludeAuthRole,
		EligibleAuthID: o.EligibleAuthID, EligibleAuthRole: o.EligibleAuthRole,
	}
	for _, b := range [...]struct {
		opt  codec.Opt
		list broker.Lists
	}{
		{codec.OptExclude, broker.HasExclude},
		{codec.OptEligible, broker.HasEligible},
		{codec.OptExcludeAuthID, broker.HasExcludeAuthID},
		{codec.OptExcludeAuthRole, broker.HasExcludeAuthRole},
		{codec.OptEligibleAuthID, broker.HasEligibleAuthID},
		{codec.OptEligibleAuthRole, broker.HasEligibleAuthRole},
	} {
		if o.Has&b.opt != 0 {
			f.Has |= b.list
		}
	}
	f.Sort()
	return f
}
