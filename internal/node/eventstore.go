package node

import (
	"cmp"
	"encoding/binary"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/admin"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
	"kleeblatt/transport/link"
)

// The cluster loop's part of resumable delivery: it reports links and kept subscriptions to the event store's
// roster, and hands the roster's views to the workers.

const (
	// defaultResumeGrace is how long a topic is kept after its last subscriber.
	defaultResumeGrace = 30 * time.Second
	// sealTimeout is how long a leaving node waits for its replicas at most.
	sealTimeout = time.Second
)

// sealing is the state of a node that waits for its replicas before it retires.
type sealing struct {
	until   int64 // 0: it does not wait
	workers int   // that have not reported yet
}

func (o *cluster) resumeGrace() time.Duration { return cmp.Or(o.n.cfg.ResumeGrace, defaultResumeGrace) }

func (o *cluster) newRoster() {
	o.roster = eventstore.NewRoster(eventstore.RosterConfig{
		ID: o.random() | 1, Secret: string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, o.random()), o.random())),
		Name: o.n.name, Workers: len(o.n.executors), Grace: int64(o.resumeGrace()), Now: o.h.loop.Now(),
	})
}

// flushRoster carries out what the roster has decided. Workers get the view ahead of all later frames.
func (o *cluster) flushRoster() {
	if v := o.roster.View(); v != nil {
		o.chargeKeeps()
		o.everywhere(worker.Input{Kind: worker.InView, View: v})
	}
	for _, m := range o.roster.Messages() {
		if p := o.slots[m.Slot]; p != nil && eventstore.Supports(p.speaks) {
			p.sendStore(m.Lane, m.Bytes)
		}
	}
}

// commit makes the edits of the routing tables, and the kept subscriptions among them, visible to the workers.
func (o *cluster) commit() {
	o.tables.Commit()
	if o.roster.Changed() {
		o.flushRoster()
	}
}

// ownKeep notes whether a worker has x_keep subscribers, and tells the other nodes of the first and the last.
func (o *cluster) ownKeep(op *route.Op, on bool) {
	s := eventstore.Subscription{Realm: op.Realm, Match: op.Match, Topic: op.URI}
	if o.roster.KeepForWorker(o.h.loop.Now(), s, int(op.Worker), on) {
		o.hand(&tables.Change{Add: on, Element: string(wire.AppendKey(nil, wire.Keep, op.Realm, op.Match, op.URI))}, 0)
	}
}

// keepElement takes the same from another node.
func (o *cluster) keepElement(p *peer, element string, on bool) {
	if e, err := wire.ParseElement(element); err == nil {
		o.dirty = true
		o.roster.KeepForNode(o.h.loop.Now(), eventstore.Subscription{Realm: e.Realm, Match: e.Match, Topic: e.URI}, uint8(p.slot), on)
	}
}

// sendSequenced is send for numbered events and messages between event stores. If an event is dropped, the readers
// at the peer are reset, so that none of them takes a later event for the next one.
func (p *peer) sendSequenced(lane uint64, frame []byte) {
	o := p.o
	if wire.IsStore(frame) {
		if !eventstore.Supports(p.speaks) {
			return // the link has been lost, which both stores are told
		}
		if eventstore.IsFetch(frame) && o.g.Self().Version != o.version {
			// Its stamp has to cover the subscriptions that it asks about.
			o.flushGossip(o.h.loop.Now())
			o.tell()
		}
		if o.roster.Sending(uint8(p.slot), frame) {
			o.flushRoster()
		}
		p.sendStore(lane, frame)
		return
	}
	dropped := p.l.Dropped()
	if p.overBudget {
		o.overBudget++
	} else if p.mayDuplicate(frame) {
		o.dropped++
	} else if p.send(lane, frame); p.l.Dropped() == dropped {
		return
	}
	o.roster.Dropped(uint8(p.slot), uint8(lane))
	o.flushRoster()
}

func (p *peer) sendStore(lane uint64, msg []byte) {
	if p.send(lane, msg); p.l.State() < link.Down {
		p.storeOut++
	}
}

// mayDuplicate reports whether an x_once publication or a testament would be rewritten for an older protocol only because
// the link has yet to agree on one. Without its stream or number, the peer could deliver it a second time.
func (p *peer) mayDuplicate(frame []byte) bool {
	if p.speaks > 1 || p.l.State() == link.Up {
		return false
	}
	var f wire.Frame
	return f.Parse(frame) == nil && (f.Flags&wire.FlagOnce != 0 || f.Kind == wire.PublishTestament)
}

// stopForwarding is called when events are no longer routed to the peer.
func (p *peer) stopForwarding() {
	p.o.roster.StopForwarding(uint8(p.slot))
	p.o.flushRoster()
}

// fromStore hands a message from a peer's event store to the roster or the workers. stamp is the version of the
// peer's tables that it was sent with.
func (o *cluster) fromStore(p *peer, msg []byte, stamp uint64) {
	p.storeIn++
	workers := eventstore.Workers(msg, len(o.n.executors))
	if workers.Empty() {
		greeting := o.roster.Greeting()
		if err := o.roster.Receive(o.h.loop.Now(), uint8(p.slot), msg, p.closedAfter); err != nil {
			o.n.log.Error("cannot read the status of a node's event store", "node", p.name, "err", err)
		}
		o.look = o.look || greeting
		o.flushRoster()
		return
	}
	if eventstore.IsFetch(msg) && !p.routesAsOf(stamp) {
		msg = eventstore.Refused(msg)
	}
	o.h.fromLink(uint8(p.slot), msg, workers)
}

// routesAsOf reports whether the workers route by every subscription that the peer had at this version of its tables.
func (p *peer) routesAsOf(version uint64) bool {
	shown := p.state == gossip.Reachable || p.state == gossip.Suspect
	return shown && !p.unrouted && p.reached.life == p.life && p.reached.version >= version && (p.o.servingAt != 0 || !p.o.dirty)
}

// reportLink tells the roster about an effect of the peer's link.
func (p *peer) reportLink(e *link.Effect) {
	r, now, slot := p.o.roster, p.o.h.loop.Now(), uint8(p.slot)
	switch e.Kind {
	case link.FxUp:
		r.LinkUp(now, slot, p.name, e.Life.Nonce, p.speaks, e.Resumed)
	case link.FxLost:
		r.LinkLost(now, slot)
	default:
		r.LinkDown(now, slot)
	}
	p.o.flushRoster()
}

// reportEnd tells the roster that the peer's process is gone. buried means that it has said goodbye, or that a newer
// one is known; otherwise its host refuses connections.
func (p *peer) reportEnd(buried bool) {
	closedAfter := p.closedAfter
	if buried {
		closedAfter = 0 // it may be the same process under a new epoch
	}
	p.o.roster.Ended(p.o.h.loop.Now(), uint8(p.slot), buried && p.l.State() == link.Up, closedAfter)
	p.o.flushRoster()
}

// seal makes the node retire once its replicas have everything, or after a time.
func (o *cluster) seal(within time.Duration) {
	now := o.h.loop.Now()
	o.sealing = sealing{until: now + max(int64(within), 1), workers: len(o.n.executors)}
	o.roster.Seal(now)
	o.flushRoster()
}

func (o *cluster) tickRoster(now int64) {
	if at := o.roster.WakeAt(); at != 0 && now >= at {
		o.roster.Tick(now)
		o.chargeKeeps()
	}
	if o.servingAt != 0 || !o.dirty {
		o.flushRoster()
	}
	if s := &o.sealing; s.until != 0 && (s.workers == 0 || now >= s.until) {
		if s.workers > 0 && o.roster.Topics() > 0 {
			o.n.log.Warn("a replica has not confirmed the last kept events in time; subscribers may get a gap notice")
		}
		s.until = 0
		o.retire()
	}
}

// countStore adds the counters of a worker's event store.
func countStore(c *admin.Counters, s *eventstore.Stats) {
	if c.Gaps == nil {
		c.ResumedIncomplete = []admin.Count{{Label: "not_kept"}, {Label: "cut_off"}}
		for reason := range eventstore.Reasons {
			c.Gaps = append(c.Gaps, admin.Count{Label: reason.String()})
		}
	}
	c.KeptBytes += s.Bytes
	c.Resumed += s.Resumed
	c.ResumedEvents += s.Replayed
	c.RepeatsSkipped += s.Repeats
	c.ResumedIncomplete[0].Value += s.Unkept
	c.ResumedIncomplete[1].Value += s.CutOff
	for reason, n := range s.Gaps {
		c.Gaps[reason].Value += n
	}
}
