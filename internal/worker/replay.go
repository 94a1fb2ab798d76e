package worker

import (
	"math"

	"kleeblatt/broker"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

const (
	// replayMax and replayBytesMax bound the retained events that one SUBSCRIBE brings: a quarter of an
	// outbox. The others are counted.
	replayMax      = 4096
	replayBytesMax = 2 << 20
	// replayedMax bounds the events that are remembered to have been replayed: those that are also on their
	// way as live ones, which takes them milliseconds.
	replayedMax = 1 << 14
)

// replayed remembers which retained events new subscribers were given, so that the same event does not come a
// second time when its live copy arrives (P15): the tables' news are ahead of it.
type replayed struct {
	known map[replayKey]struct{}
	ring  []replayKey // the oldest at next, once it is full
	next  int
}

type replayKey struct{ session, subscription, publication uint64 }

func (r *replayed) note(k replayKey) {
	if _, known := r.known[k]; known {
		return
	}
	if r.known == nil {
		r.known = map[replayKey]struct{}{}
	}
	if len(r.ring) < replayedMax {
		r.ring = append(r.ring, k)
	} else {
		delete(r.known, r.ring[r.next])
		r.ring[r.next] = k
		r.next = (r.next + 1) % replayedMax
	}
	r.known[k] = struct{}{}
}

// wasReplayed says that the session has been given this publication as a retained event of the subscription.
func (w *Worker) wasReplayed(slot uint32, subscription, publication uint64) bool {
	if len(w.replayed.known) == 0 {
		return false
	}
	_, known := w.replayed.known[replayKey{w.slots.sessions[slot].id, subscription, publication}]
	return known
}

// replay gives a new subscriber the retained events that it would have got, behind SUBSCRIBED (RET-07). added is false
// for a repeated SUBSCRIBE: the session's earlier listeners still need the live copy of an event that is on its way.
func (w *Worker) replay(slot uint32, id uint64, added bool) {
	sub := w.topics.get(id)
	s := &w.slots.sessions[slot]
	w.scratch.retained = sub.realm.Retained().AppendFor(w.scratch.retained[:0], broker.Key{Match: sub.match, Topic: sub.topic}, s.id, s.authID, s.authRole)
	start := len(w.arena)
	for i, e := range w.scratch.retained {
		if i >= replayMax || len(w.arena)-start > replayBytesMax {
			w.stats.RetainedCut += uint64(len(w.scratch.retained) - i)
			break
		}
		if added {
			w.replayed.note(replayKey{s.id, id, e.ID})
		}
		w.sendRetained(slot, id, sub.match, e)
	}
	clear(w.scratch.retained)
}

func (w *Worker) sendRetained(slot uint32, id uint64, match wamp.Match, e *broker.RetainedEvent) {
	f, r := &w.scratch.stored, &w.slots.receivers[slot]
	if f.Parse(wamp.Octets(e.Body)) != nil {
		w.stats.BadFrames++
		return
	}
	p, pass, err := w.transcoding.frame(f, r.serializer, codec.Nearest)
	if err != nil {
		w.stats.EventsUncarriable++
		w.tellUncarried(f, err)
		return
	}
	w.describeEvent(f, match)
	w.fanout.event.Retained, w.fanout.event.Pass = true, pass
	at := len(w.arena)
	w.arena = codec.AppendEvent(w.arena, r.serializer, id, f.ID, &w.fanout.event, p)
	if uint64(len(w.arena)-at) > uint64(r.maxMessage) {
		w.arena = w.arena[:at]
		w.stats.EventsTooLarge++
		return
	}
	w.stats.Events++
	w.countersOf(w.slots.sessions[slot].realm).Events++
	w.send(slot, at, false)
	if r.flags&choosy != 0 {
		w.sentRetained(slot, id, match, f)
	}
}

// retain has a publication kept for those who subscribe later.
func (w *Worker) retain(f *wire.Frame, realm *route.Realm, o *codec.Options) {
	w.proposeSession(w.retainOp(f, realm, o))
}

func (w *Worker) retainOp(f *wire.Frame, realm *route.Realm, o *codec.Options) route.Op {
	at := len(w.arena)
	w.arena = wire.AppendUnnumbered(w.arena, f)
	return route.Op{
		Kind: route.OpRetain, Realm: realm.Name, Session: f.From.Session, Element: string(w.arena[at:]), RetainFor: int64(min(o.RetainFor, math.MaxInt64)),
		User: w.retainingUser(f.From.Session),
	}
}
