package node

import (
	"errors"
	"net"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

// The cluster loop's part of retained events.

// pingSlack covers the rounding of ping timers, which the kernel keeps in whole seconds.
const pingSlack = 2 * time.Second

// retain keeps a publication or testament of this node for later subscribers. execTables does what follows for
// the tables.
func (o *cluster) retain(op *route.Op) {
	now, frame := o.h.loop.Now(), wamp.Octets(op.Element)
	testament := o.directory.OwnTestament(frame)
	switch limits := &o.n.cfg.Limits; {
	case testament == "":
		o.retention.SetTime(now)
		o.tfx = o.retention.Retain(op.Realm, frame, o.tables.Stamp(o.n.world.wall()), o.tfx)
	case !op.Unresponsive:
		o.retainTestaments(now, testament)
	case limits.PingInterval > 0:
		o.retainTestaments(max(now-int64(limits.PingInterval+limits.PongTimeout+pingSlack), 0), testament)
	default:
		o.retainTestaments(0, testament)
	}
}

// retainRequired retains a publication with x_retain_required if it fits, and notifies its worker.
func (o *cluster) retainRequired(op *route.Op, token uint64) {
	o.retention.SetTime(o.h.loop.Now())
	applied := tables.Effect{Kind: tables.TxApplied, Worker: op.Worker, Token: token}
	o.tfx, applied.Limit = o.retention.RetainRequired(op.Realm, wamp.Octets(op.Element), o.tables.Stamp(o.n.world.wall()), o.tfx)
	o.tfx = append(o.tfx, applied)
	o.execTables()
}

// retainTestaments retains testaments whose sessions were last alive at the given time; 0 means unknown.
func (o *cluster) retainTestaments(alive int64, elements ...string) {
	for _, e := range elements {
		o.tfx = o.retention.RetainTestament(o.directory, e, alive, o.tables.Stamp(o.n.world.wall()), o.tfx)
	}
}

// retainInherited retains the due testaments of nodes that this node never had a link to.
func (o *cluster) retainInherited() { o.retainTestaments(0, o.directory.TakeUnretained()...) }

// timedOut reports whether a connection was closed because the client had stopped responding.
func timedOut(err error) bool {
	if err == nil {
		return false
	}
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout() || errors.Is(err, transport.ErrNoPong)
}

// retained takes an event that another node carries.
func (o *cluster) retained(p *peer, element string) (err error) {
	o.retention.SetTime(o.h.loop.Now())
	var clock uint64
	o.tfx, clock, err = o.retention.RemoteAdd(p.slot, element, o.tfx)
	if clock != 0 {
		o.tables.Stamped(p.slot, clock)
	}
	return err
}

// unretained tells a person once in a while that events are not retained; all are counted.
func (o *cluster) unretained(realm, topic string, reached route.Limit) {
	if now := o.h.loop.Now(); o.unretainedAt == 0 || now-o.unretainedAt >= warnEvery {
		o.unretainedAt = max(now, 1)
		o.n.log.Warn("event not retained: a limit has been reached", "limit", reached.String(), "realm", realm, "topic", topic)
	}
}

// gone ends what was there with a node's sessions, which are over.
func (o *cluster) gone(p *peer) {
	o.retainInherited()
	o.directory.Gone(p.slot)
	o.retainTestaments(max(p.heardAt-1, 0), o.directory.TakeUnretained()...) // an event of the same instant counts as newer
	o.retention.Left(p.slot, o.h.loop.Now())
	o.estate.forget(p)
}

// retentionWakeAt is when tickRetention has something to do, 0 for never. A node that leaves takes nothing over.
func (o *cluster) retentionWakeAt() int64 {
	if o.isLeaving() {
		return 0
	}
	return o.retention.WakeAt()
}

// tickRetention carries events on whose carriers are gone.
func (o *cluster) tickRetention(now int64) {
	if at := o.retentionWakeAt(); at == 0 || now < at {
		return
	}
	var others []string
	for _, p := range o.places() {
		if p != nil && p.asked() && !o.estate.leaving.Has(uint8(p.slot)) {
			others = append(others, p.name)
		}
	}
	o.tfx = o.retention.Tick(now, others, o.tfx)
	o.execTables()
}
