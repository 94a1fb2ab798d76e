package eventstore

import (
	"cmp"
	"container/list"
	"maps"
	"slices"
	"strings"

	"kleeblatt/broker"
	"kleeblatt/internal/machine"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

const (
	// lapseNotice is how long before a subscription lapses the floor is raised, so that replicas learn of it first.
	lapseNotice = 2 * second
	// keepOverhead and lapseBytes approximate the memory of a keep besides its element, and of a lapse.
	keepOverhead = 384
	lapseBytes   = 160
	// levelBytes approximates one level of a pattern in Topics, which has at most maxLevels.
	levelBytes = 176
	maxLevels  = 64
)

// KeepTime returns how long a subscription is kept after its last subscriber, for a resume_grace. It covers the age of a quiet
// session's position and the session's absence, because a copy cannot vouch for a cursor from before any lapse.
func KeepTime(grace int64) int64 { return 3 * grace }

// Subscription names what is kept.
type Subscription struct {
	Realm string
	Match wamp.Match
	Topic string
}

func (s *Subscription) key() uint64 { return Key(s.Realm, s.Match, wamp.Octets(s.Topic)) }

// bytes approximates the memory that keeping the subscription takes.
func (s *Subscription) bytes() int {
	n := len(s.Realm) + len(s.Topic)
	if n += keepOverhead + n/8; s.Match != wamp.Exact {
		n += levelBytes * min(strings.Count(s.Topic, ".")+1, maxLevels)
	}
	return n
}

// keep is a kept subscription and its subscribers.
type keep struct {
	Subscription
	Topic   Topic
	nodes   broker.NodeSet   // other nodes with subscribers
	workers broker.WorkerSet // workers of this node with subscribers
	lapse   *lapse           // nil while it has subscribers
}

// lapse is the time for which a subscription is kept after its last subscriber.
type lapse struct {
	*keep
	from    point // the Base and time from which nobody wanted it
	due     int64
	element *list.Element // in keeps.lapsing
}

// keeps tracks which subscriptions a node keeps: those with an x_keep subscriber on any node, and for
// KeepTime those that had one. None is dropped early: they are charged to a budget, which refuses new ones when it is full.
type keeps struct {
	grace   int64
	all     map[uint64]*keep
	charge  func(realm string, bytes int) // see RosterConfig.Charge
	edit    Topics
	topics  *Topics // edit as last published; nil if it is empty
	batch   uint64
	changed bool

	lapsing list.List // of *lapse, by due
	warned  []*lapse  // by due: those that floor covers. One is outdated if it is not its keep's lapse
	floor   point
}

// get returns a subscription's keep, and starts to keep it from the next view if it is new.
func (k *keeps) get(s Subscription, next point) *keep {
	key := s.key()
	x := k.all[key]
	if x != nil {
		return x
	}
	x = &keep{Subscription: s, Topic: Topic{key, next}}
	if k.all == nil {
		k.all = map[uint64]*keep{}
	}
	k.all[key] = x
	k.charge(s.Realm, s.bytes())
	k.edit.byKey = k.edit.byKey.With(wamp.Exact, keyText(key), &x.Topic)
	k.edit.newest, k.changed = next.number, true
	if s.Match != wamp.Exact {
		k.setPatterns(s.Realm, k.patterns(s.Realm).With(s.Match, s.Topic, &x.Topic))
	}
	return x
}

func (k *keeps) remove(x *keep) {
	k.charge(x.Realm, -x.bytes())
	if delete(k.all, x.Topic.key); len(k.all) == 0 {
		k.all = nil
	}
	k.edit.byKey, k.changed = k.edit.byKey.Without(wamp.Exact, keyText(x.Topic.key)), true
	if x.Match != wamp.Exact {
		k.setPatterns(x.Realm, k.patterns(x.Realm).Without(x.Match, x.Subscription.Topic))
	}
}

func (k *keeps) patterns(realm string) (m pattern.Map[Topic]) {
	if p := k.edit.patterns.Get(wamp.Exact, realm); p != nil {
		m = *p
	}
	return m
}

func (k *keeps) setPatterns(realm string, m pattern.Map[Topic]) {
	if m.Len() == 0 {
		k.edit.patterns = k.edit.patterns.Without(wamp.Exact, realm)
	} else {
		k.edit.patterns = k.edit.patterns.With(wamp.Exact, realm, &m)
	}
}

// update starts or cancels the grace period after the subscribers of x have changed. It reports whether one began.
func (k *keeps) update(x *keep, next point, grace int64) (lapsing bool) {
	switch {
	case x.workers != 0 || !x.nodes.Empty():
		if x.lapse != nil {
			k.lapsing.Remove(x.lapse.element) // does nothing if it is in warned
			x.lapse = nil
			k.charge(x.Realm, -lapseBytes)
		}
	case x.lapse == nil:
		x.lapse = &lapse{keep: x, from: next, due: next.at + KeepTime(grace)}
		x.lapse.element = k.lapsing.PushBack(x.lapse)
		k.charge(x.Realm, lapseBytes)
		return true
	}
	return false
}

func (k *keeps) oldestLapse() *lapse { return k.lapsing.Front().Value.(*lapse) }

// expire ends the grace periods that are over. It reports whether the floor has moved.
func (k *keeps) expire(now int64) (raised bool) {
	before := k.floor
	for n := 0; n < maxExpirations && k.lapsing.Len() > 0 && k.oldestLapse().due <= now; n++ {
		l := k.oldestLapse()
		k.lapsing.Remove(l.element)
		k.floor.raise(l.from)
		l.due = now + min(lapseNotice, k.grace)
		k.warned = append(k.warned, l)
	}
	for n := 0; n < maxExpirations && len(k.warned) > 0 && k.warned[0].due <= now; n++ {
		if l := k.warned[0]; l.lapse == l {
			k.charge(l.Realm, -lapseBytes)
			k.remove(l.keep)
		}
		k.warned[0] = nil
		k.warned = k.warned[1:]
	}
	if len(k.warned) == 0 {
		k.warned = nil
	}
	return k.floor != before
}

// wakeAt returns when expire has work next, or 0. Deadlines are rounded up, so that a burst expires together.
func (k *keeps) wakeAt() (at int64) {
	if len(k.warned) > 0 {
		at = k.warned[0].due
	}
	if k.lapsing.Len() > 0 {
		at = machine.Earlier(at, k.oldestLapse().due)
	}
	const step = 50 * millisecond
	return (at + step - 1) / step * step
}

// publish returns the immutable form of the set, nil if it is empty.
func (k *keeps) publish() *Topics {
	if !k.changed {
		return k.topics
	}
	k.batch++
	t := k.edit
	t.byKey = k.edit.byKey.Publish(k.batch)
	if k.topics, k.changed = &t, false; t.Len() == 0 {
		k.topics = nil
	}
	return k.topics
}

// sorted returns the keeps for which want holds, in an order that does not depend on the map.
func (k *keeps) sorted(want func(*keep) bool) []*keep {
	list := slices.DeleteFunc(slices.Collect(maps.Values(k.all)), func(x *keep) bool { return !want(x) })
	slices.SortFunc(list, func(a, b *keep) int { return cmp.Compare(a.Topic.key, b.Topic.key) })
	return list
}
