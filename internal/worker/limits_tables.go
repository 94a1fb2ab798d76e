package worker

import (
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
)

// This file enforces the memory budget of the routing tables. The cluster loop charges the budget
// for the table elements of all nodes. Each worker also charges it for pending proposals and for
// the subscriptions of its sessions, and refuses requests that do not fit.

// mayAddTableEntry reports whether the memory budget of the routing tables allows the session to
// add the given number of bytes. If not, it counts the refusal in the statistics.
func (w *Worker) mayAddTableEntry(slot uint32, bytes int) bool {
	budget := &w.core.Config.Realms.Tables
	if !budget.NeedsReserve(bytes) {
		return true
	}

	s := &w.core.Sessions.BySlot[slot]
	shares := &w.core.ResourceUsage.TableMemory
	if !shares.IsTracked(slot) {
		plain, memberships := w.broker.TableBytesOf(slot)
		plain += w.dealer.TableBytesOf(slot)
		shares.StartTracking(slot, w.core.LoginOf(s.Realm, s.AuthID, s.AuthSource), plain+memberships)
	}

	pending := w.core.Proposals.BySlot[slot]
	userBytes := shares.BytesChargedToUser(slot) + pending.TotalCount()*bytes
	userBytes += w.broker.TestamentTableBytes(slot)
	request := reserve.Request{
		Amount:     int64(bytes),
		Realm:      int64(s.Realm.TableBytes()),
		HeldByUser: int64(userBytes),
		Templated:  s.Realm.Templated(),
	}
	if budget.Admits(request) {
		return true
	}

	w.core.Stats.Limited[route.LimitTables]++
	return false
}

// stopTrackingTableMemory stops tracking the table memory of a session that is ending. It must be
// called before the session's entries are removed.
func (w *Worker) stopTrackingTableMemory(slot uint32) {
	if w.core.ResourceUsage.TableMemory.IsTracked(slot) {
		released, _ := w.broker.TableBytesOf(slot)
		released += w.dealer.TableBytesOf(slot)
		w.core.ResourceUsage.TableMemory.StopTracking(slot, released, w.core.Now, &w.core.Timers)
	}
}
