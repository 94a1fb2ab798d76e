package eventstore

import (
	"container/list"
	"strings"
)

// A subscription in its resumeGracePeriod is not charged to the budget of the tables, so it never
// causes the refusal of a live one. It uses the memory that those leave. When that is exhausted,
// periods end early, and a client that returns to such a subscription gets a gap notice.

const (
	// minEndedBytes is the memory that the subscriptions in their removalNoticePeriod may always use.
	minEndedBytes = 4 << 20
	// realmPinBytes is charged to a realm with grace periods, so that it stays open.
	realmPinBytes = 1
)

// unheldMemory is the memory of the subscriptions without subscribers.
type unheldMemory struct {
	byRealm    map[string]*realmGracePeriods
	bytes      int // of the running periods
	endedBytes int // of keptSubscriptions.awaitingRemoval
}

// realmGracePeriods is the memory of a realm's running periods.
type realmGracePeriods struct {
	name  string
	bytes int
}

// addGracePeriod starts a period, and releases the charge of its subscription.
func (k *keptSubscriptions) addGracePeriod(l *resumeGracePeriod) {
	s := l.subscription.subscription()
	l.realm = k.unheld.byRealm[s.Realm]
	if l.realm == nil {
		l.realm = &realmGracePeriods{name: strings.Clone(s.Realm)}
		k.unheld.byRealm[l.realm.name] = l.realm
		k.chargeRealmMemory(s.Realm, realmPinBytes)
	}
	k.chargeRealmMemory(s.Realm, -s.memoryBytes())

	l.bytes = s.memoryBytes() + resumeGracePeriodOverheadBytes
	l.realm.bytes += l.bytes
	k.unheld.bytes += l.bytes
	l.listElement = k.resumeGracePeriods.PushBack(l)
}

// removeGracePeriod stops a period, unless it has already ended.
func (k *keptSubscriptions) removeGracePeriod(l *resumeGracePeriod) {
	if l.listElement == nil {
		return
	}

	k.resumeGracePeriods.Remove(l.listElement)
	l.listElement = nil
	k.unheld.bytes -= l.bytes
	l.realm.bytes -= l.bytes
	if l.realm.bytes == 0 {
		delete(k.unheld.byRealm, l.realm.name)
		k.chargeRealmMemory(l.realm.name, -realmPinBytes)
	}
}

// endGracePeriod announces the removal of a period's subscription.
func (k *keptSubscriptions) endGracePeriod(l *resumeGracePeriod, now int64) {
	k.removeGracePeriod(l)
	k.expiredUpTo.advanceTo(l.startedAtPublication)
	l.endsAt = now + min(removalNoticePeriod, k.resumeGrace)
	k.awaitingRemoval = append(k.awaitingRemoval, l)
	k.unheld.endedBytes += l.bytes
}

// removeOldestEnded removes the first subscription of awaitingRemoval.
func (k *keptSubscriptions) removeOldestEnded() {
	l := k.awaitingRemoval[0]
	k.awaitingRemoval[0] = nil
	k.awaitingRemoval = k.awaitingRemoval[1:]
	k.unheld.endedBytes -= l.bytes

	if l.subscription.subscribers.resumeGracePeriod == l {
		k.remove(l.subscription)
	}
}

// LimitGracePeriods fits the subscriptions without subscribers into spareBytes. It ends the oldest
// periods of the realms that have at least the average share.
func (r *Roster) LimitGracePeriods(now, spareBytes int64) {
	k := &r.keptSubscriptions
	spare := int(max(spareBytes, 0))
	limit := spare - spare/4
	if k.unheld.bytes <= limit {
		return
	}

	r.now = now
	r.ensureNextPublicationBase()

	// If subscriptions end faster than they are removed, the replicas get a shorter notice.
	for k.unheld.endedBytes > max(spare/4, minEndedBytes) {
		k.removeOldestEnded()
	}

	// Every worker notifies its replicas of each batch, so one frees more than is needed.
	target := limit - limit/16
	var next *list.Element
	for e := k.resumeGracePeriods.Front(); e != nil && k.unheld.bytes > target; e = next {
		next = e.Next()
		if l := e.Value.(*resumeGracePeriod); l.realm.bytes*len(k.unheld.byRealm) >= k.unheld.bytes {
			k.endGracePeriod(l, now)
		}
	}
}
