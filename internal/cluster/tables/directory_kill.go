package tables

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// This file is the directory's part of the wamp.session.kill procedures. The workers close the
// sessions.

// Doomed returns the sorted ids of the local sessions that a kill query selects. Queries by authid,
// authrole or realm never select the caller.
func (d *Directory) Doomed(q *route.Query) (ids []uint64) {
	r := d.openRealm(q.Realm)
	if r == nil {
		return nil
	}

	l := &d.sessionsByRealm[r.Index]
	if q.Kind == route.QueryKillSession {
		if x, known := l.byID.lookup(q.Session); known && x.node == 0 && x.isVisible() {
			ids = append(ids, q.Session)
		}
		return ids
	}

	for id, x := range l.byID.all {
		if x.node != 0 || !x.isVisible() || id == q.Caller {
			continue
		}

		e, _ := wire.ParseElement(x.element)
		matchesAuthID := q.Kind == route.QueryKillAuthID && e.AuthID == q.Name
		matchesRole := q.Kind == route.QueryKillAuthRole && e.AuthRole == q.Name
		if q.Kind == route.QueryKillAll || matchesAuthID || matchesRole {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	return ids
}

// Silence suppresses the leave events of the realm's current sessions, except that of the calling
// session. All of those sessions are about to be killed, so none of them needs the events (SMA-13).
// The until parameter is the time at which the suppression ends, on the clock passed to Tick. A
// session that ends later causes a leave event as usual.
func (d *Directory) Silence(q *route.Query, until int64) {
	r := d.openRealm(q.Realm)
	if r == nil {
		return
	}

	l := &d.sessionsByRealm[r.Index]
	l.suppressLeaveEventsUntil = max(l.suppressLeaveEventsUntil, until)
	d.realmTimers.setBy(r.Index, until)

	for id, x := range l.byID.all {
		if id != q.Caller && x.isVisible() {
			x.suppressLeaveEvent = true
			l.byID.put(id, x)
		}
	}
}

// WakeAt returns the time at which Tick must next be called, or 0 if Tick has no work.
func (d *Directory) WakeAt() int64 {
	if !d.sessionSweep.nodesToSweep.Empty() {
		return 1
	}
	return d.realmTimers.earliest()
}

// Tick continues the sweep over outdated sessions, ends expired suppressions of leave events, and
// takes the users offline whose grace period has ended.
func (d *Directory) Tick(now int64) {
	d.continueSweep()

	for _, i := range d.realmTimers.takeDue(now) {
		l := &d.sessionsByRealm[i]
		if l.suppressLeaveEventsUntil > now {
			d.realmTimers.setBy(i, l.suppressLeaveEventsUntil)
		} else if l.suppressLeaveEventsUntil != 0 {
			l.suppressLeaveEventsUntil = 0
			l.unsuppressLeaveEvents()
		}
		d.tickUsers(i, now)
	}
}

// unsuppressLeaveEvents enables the leave events of all sessions again.
func (s *realmSessions) unsuppressLeaveEvents() {
	for id, x := range s.byID.all {
		if x.suppressLeaveEvent {
			x.suppressLeaveEvent = false
			s.byID.put(id, x)
		}
	}
}
