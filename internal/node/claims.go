package node

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// execClaims carries out what the tables have to say of registrations with one owner.
func (o *cluster) execClaims(e *tables.Effect) {
	switch e.Kind {
	case tables.TxRefuse:
		if p := o.slots[e.Node]; p != nil {
			o.feedGossip(gossip.Input{Kind: gossip.InRefuse, Name: p.name, Element: e.Op.Element})
		}
	case tables.TxRevoked:
		o.dirty = true
		o.commit() // a session that was told so is not called any more
		in := worker.Input{Kind: worker.InRevoked, Session: e.Session, ID: e.ID, Err: e.Err}
		if h := o.n.executorOf(e.Session); h == o.h {
			o.h.step(in)
		} else {
			h.deliver(mail{kind: mailInput, input: in})
		}
	case tables.TxConflict:
		c := e.Conflict
		what := "revoked"
		if c.Policy == route.Standby {
			what = "on standby"
		}
		o.n.log.Info("a registration lost a conflict with an earlier one and is "+what, "realm", c.Realm, "procedure", c.URI, "session", c.Session, "winner", c.Node)
		o.directory.TellConflict(c)
	case tables.TxTaken:
		o.take(o.slots[e.Node], e.Op.Element)
	case tables.TxClockAhead:
		if p := o.slots[e.Node]; p != nil {
			o.n.log.Warn("a peer's clock is ahead", "node", p.name, "by", millis(e.Wait))
		}
	}
}

// take asks another node to end a registration that a session of ours has taken. If the node cannot be asked,
// it will see, as soon as it hears of our entry, that its own has lost the conflict.
func (o *cluster) take(p *peer, element string) {
	e, err := wire.ParseElement(element)
	if err != nil || p == nil {
		return
	}
	q := &route.Query{
		Kind: route.QueryRemoveCallee, Realm: e.Realm, Match: e.Match, URI: e.URI, Session: e.Session, Reason: wamp.ErrUnregistered,
	}
	o.askNode(p, wire.QuestionPartial, route.AppendQuery(nil, q), questionWait, func([]byte, bool) {})
}

// tickTables lets the tables judge what is due.
func (o *cluster) tickTables(now int64) {
	if at := o.tables.WakeAt(); at == 0 || now < at {
		return
	}
	o.tfx = o.tables.Tick(now, o.n.world.wall(), o.g.Settled(), o.tfx)
	o.dirty = true
	o.execTables()
	o.settle()
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
