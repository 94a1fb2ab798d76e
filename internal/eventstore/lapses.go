package eventstore

import "container/list"

// lapse is the grace period of a subscription that has lost its last subscriber.
type lapse struct {
	*keep
	from point // the Base and time from which it has had no subscriber
	due  int64

	// These are nil unless it is in a lapses.
	inAll, inRealm *list.Element
	share          *share[list.List]
}

// lapses are the grace periods that are running, oldest first. The zero value is empty.
type lapses struct {
	all    list.List
	realms shares[list.List]
}

func (q *lapses) len() int { return q.all.Len() }

func (q *lapses) add(l *lapse) {
	l.share = q.realms.of(l.Realm)
	l.share.held++
	l.inAll = q.all.PushBack(l)
	l.inRealm = l.share.items.PushBack(l)
}

// remove takes l out, if it is still there.
func (q *lapses) remove(l *lapse) {
	if l.share == nil {
		return
	}
	q.all.Remove(l.inAll)
	l.share.items.Remove(l.inRealm)
	q.realms.release(l.share, 1)
	l.inAll = nil
	l.inRealm = nil
	l.share = nil
}

// oldest returns the lapse that is due first. q must not be empty.
func (q *lapses) oldest() *lapse { return q.all.Front().Value.(*lapse) }

// victim returns the oldest lapse of the realm that has the most. q must not be empty.
func (q *lapses) victim() *lapse { return q.realms.largest().items.Front().Value.(*lapse) }
