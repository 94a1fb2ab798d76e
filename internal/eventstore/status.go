package eventstore

import (
	"kleeblatt/broker"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// statusKind is the role of a status message in the exchange between two rosters.
type statusKind uint8

const (
	statusUpdate statusKind = iota // a change, or the confirmation of one
	statusHello                    // the first message on a path
	statusReply                    // the response to a hello
)

// statusLane is the link lane of all status messages, so that they stay in order.
const statusLane = 3

func (r *Roster) broadcast(others bool) {
	for slot := range r.links {
		if r.links[slot].up {
			r.sendStatus(uint8(slot), statusUpdate, others, nil)
		}
	}
}

// sendStatus sends this node's status, optionally with the news of other nodes, and with the kept subscriptions
// that the peer cannot find in the routing tables.
func (r *Roster) sendStatus(slot uint8, kind statusKind, others bool, subscriptions []Subscription) {
	self := r.self()
	var e encoder
	e.begin(msgStatus, wire.Source{Node: self.ID}, 0)
	e.num(uint64(kind))
	e.flags(r.serving)
	var peer Status // as far as it is confirmed
	if m := r.links[slot].member; m != nil {
		peer = m.Status
	}
	e.id(peer.ID)
	e.num(peer.Version)
	members := []*member{self}
	if others {
		members = r.appendNews(members, &r.links[slot])
	}
	e.count(len(members))
	for _, m := range members {
		e.member(m, r.now)
	}
	for _, s := range subscriptions {
		e.text(s.Realm)
		e.num(uint64(s.Match))
		e.text(s.Topic)
	}
	r.out = append(r.out, Message{slot, statusLane, e.b})
}

// appendNews appends the other nodes whose start or end has not been sent on a link.
func (r *Roster) appendNews(members []*member, l *link) []*member {
	for _, m := range r.members[1:] {
		if m.newsAt >= l.toldUntil {
			members = append(members, m)
		}
	}
	l.toldUntil = r.now
	return members
}

func (e *encoder) member(m *member, now int64) {
	e.id(m.ID)
	e.text(m.Name)
	e.text(m.Secret)
	e.count(m.Workers)
	e.num(m.Version)
	e.num(m.Debt)
	e.ids(m.Replicas)
	e.flags(m.Leaving, m.Ended, m.Left, m.Witnessed && m.Ended, m.HashesIDs)
	e.age(m.Started, now)
	if m.Up {
		e.num(0)
	} else {
		e.age(m.contact, now)
	}
}

func (d *decoder) member(now int64) (m member) {
	m.ID, m.Name, m.Secret = d.id(), d.text(), d.text()
	m.Workers, m.Version, m.Debt = d.upTo(broker.MaxWorkers), d.num(), d.num()
	m.Replicas = d.ids()
	d.flags(&m.Leaving, &m.Ended, &m.Left, &m.Witnessed, &m.HashesIDs)
	m.Started, m.contact = d.time(now), d.time(now)
	return m
}

// Receive handles a status message from the peer in slot. closedAfter is as for Ended: the message may prove that the
// peer's previous process has ended.
func (r *Roster) Receive(now int64, slot uint8, msg []byte, closedAfter int64) error {
	r.now = now
	d := decoder{b: msg}
	t, _ := d.header()
	kind := statusKind(d.upTo(int(statusReply)))
	var serving bool
	d.flags(&serving)
	confirmedID, confirmed := d.id(), d.num()
	members := make([]member, d.upTo(maxNodes))
	for i := range members {
		members[i] = d.member(now)
	}
	var subscriptions []Subscription
	for len(d.b) > 0 {
		subscriptions = append(subscriptions, Subscription{d.text(), wamp.Match(d.upTo(int(wamp.Wildcard))), d.text()})
	}
	if d.bad || t != msgStatus || len(members) == 0 || members[0].legacy() || members[0].ID == r.self().ID {
		return errMessage
	}
	l := &r.links[slot]
	if !l.up { // it was held back, and its sender repeats only its own status on the next path
		r.hearAll(members[1:])
		r.review()
		return nil
	}
	if old := l.member; old != nil && old.ID != members[0].ID {
		r.Ended(now, slot, false, closedAfter)
		l.up = true
	}
	m, updated := r.meet(slot, &members[0], serving)
	if kind != statusUpdate {
		m.staleSince = 0
	}
	if confirmedID == r.self().ID {
		m.confirmed = max(m.confirmed, confirmed)
	}
	r.hearAll(members[1:])
	for _, s := range subscriptions {
		x := r.keepOf(s, "", true)
		r.setHolders(x, x.holders.nodes, x.holders.workers)
	}
	switch {
	case kind == statusHello && !serving:
		l.listing = listing{active: true}
		r.ContinueListing(now, slot)
	case kind == statusHello:
		r.sendStatus(slot, statusReply, false, nil)
	case updated:
		r.sendStatus(slot, statusUpdate, false, nil)
	}
	l.greeting = l.greeting && kind != statusReply
	r.review()
	return nil
}

// meet takes a peer's own status. It reports whether that is a new version.
func (r *Roster) meet(slot uint8, told *member, serving bool) (m *member, updated bool) {
	if m = r.find(told.ID); m == nil {
		m = r.add(told.Status)
	}
	if updated = !m.direct || told.Version > m.Version; updated {
		m.Status, m.Started = told.Status, told.Started
		m.Met = m.Met || !serving
		r.changed()
	}
	if !m.Up || m.Slot != slot {
		r.up(slot, m)
	}
	return m, updated
}

func (r *Roster) hearAll(told []member) {
	for i := range told {
		r.hear(&told[i])
	}
}

// hear takes what a peer knows of a third node.
func (r *Roster) hear(told *member) {
	m := r.find(told.ID)
	switch {
	case m == r.self() || r.now-told.contact >= nodeRetention-minute:
		return
	case m == nil:
		m = r.add(told.Status)
		m.Started, m.contact, m.DownSince = told.Started, told.contact, told.contact
	case !m.Up:
		m.contact = max(m.contact, told.contact)
	}
	if !told.Ended {
		// An earlier process of this node cannot be running.
		if m.Name == r.self().Name && m.Started < r.self().Started {
			r.end(m)
		}
		return
	}
	if told.Witnessed && !m.Witnessed && told.Version >= m.Version {
		m.Status, m.Witnessed = told.Status, true
		m.newsAt = r.now
		r.changed()
	}
	switch {
	case m.Up:
		m.rumor = r.now
	case !m.Ended:
		r.end(m)
		m.Left, m.EndedAt = told.Left, min(r.now, told.contact+witnessTime)
	}
}
