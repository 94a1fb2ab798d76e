package node

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/eventstore/history"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
)

// The cluster loop's part of event history: which nodes keep what, how a new keeper catches up, and whom a query
// asks.

const (
	// historyKeepers is how many nodes keep a history: one of them may go without the loss of an event.
	historyKeepers = 2
	// historyCatchUp is when a keeper asks the others a second time: what was published before all of them
	// knew that it keeps has come to them by then.
	historyCatchUp = int64(2 * time.Second)
	// historyBarrier is how long a new keeper waits until all others send it what is published, before it
	// asks for what there was before.
	historyBarrier = time.Second
	// historyLinger is how long who does not keep a history any more has it still, for those who take it
	// over.
	historyLinger = int64(time.Minute)
)

// heldHistory is one of the histories of the configuration.
type heldHistory struct {
	realm   string
	h       route.HistoryConfig
	keeps   bool
	catchUp int64 // when the others are asked again, 0: not any more
	fetches int   // the requests under way for events with which a new keeper begins
	dropAt  int64 // when what was kept is forgotten, 0: it is not there, or kept
}

// histories are all of them, in the order of the configuration.
type histories struct {
	held   []heldHistory
	others []string       // the nodes that were there when it was last looked, in order
	there  broker.NodeSet // their places
	stale  bool           // a place has changed hands since
	looked bool
}

func (o *cluster) newHistories() {
	for _, r := range o.n.realms.All() {
		for _, h := range r.Histories {
			o.histories.held = append(o.histories.held, heldHistory{realm: r.Name, h: h.WithDefaults()})
		}
	}
}

// name is what the history's keepers are chosen by.
func (x *heldHistory) name() string { return string(history.AppendName(nil, x.realm, &x.h)) }

// keepers are the nodes that keep a history, of this one and those others.
func (o *cluster) keepers(name string, others []string) []string {
	all := o.ranked(name, others)
	return all[:min(len(all), historyKeepers)]
}

// ranked are these nodes and this one, those first that are to keep it.
func (o *cluster) ranked(name string, others []string) []string {
	all, what := append([]string{o.n.name}, others...), broker.Hash(name)
	slices.SortFunc(all, func(a, b string) int {
		return cmp.Or(cmp.Compare(broker.Prefers(broker.Hash(b), what), broker.Prefers(broker.Hash(a), what)), cmp.Compare(a, b))
	})
	return all
}

// tickHistories looks who is there, and keeps or stops accordingly.
func (o *cluster) tickHistories(now int64) {
	x := &o.histories
	if len(x.held) == 0 {
		return
	}
	var there broker.NodeSet
	for _, p := range o.places() {
		if p != nil && p.asked() && !o.estate.leaving.Has(uint8(p.slot)) {
			there.Add(uint8(p.slot))
		}
	}
	if !x.looked || x.stale || there != x.there {
		x.there, x.stale = there, false
		o.chooseKeepers(now)
	}
	for i := range x.held {
		h := &x.held[i]
		if h.catchUp != 0 && now >= h.catchUp {
			h.catchUp = 0
			o.fetchHistory(h, everyNode, func() {})
		}
		if h.dropAt != 0 && now >= h.dropAt {
			h.dropAt = 0
			o.tellKeeper(h, worker.HistoryDrop)
		}
	}
}

// wakeAt is when something is due, 0 for never.
func (x *histories) wakeAt() (at int64) {
	for i := range x.held {
		at = earlier(at, earlier(x.held[i].catchUp, x.held[i].dropAt))
	}
	return at
}

// chooseKeepers looks who is there by name.
func (o *cluster) chooseKeepers(now int64) {
	x := &o.histories
	var others []string
	for slot := range x.there.Each {
		others = append(others, o.slots[slot].name)
	}
	slices.Sort(others)
	if x.looked && slices.Equal(others, x.others) {
		return
	}
	for i := range x.held {
		o.chooseKeeper(&x.held[i], others, now)
	}
	x.looked, x.others = true, others
}

// chooseKeeper is called when the set of reachable nodes has changed. A new keeper asks the others for
// earlier events. Every keeper also asks when a node is new, because that one may have kept the history
// behind a cut.
func (o *cluster) chooseKeeper(h *heldHistory, others []string, now int64) {
	keeps := slices.Contains(o.keepers(h.name(), others), o.n.name)
	behind := keeps && !h.keeps
	switch {
	case keeps && !h.keeps:
		h.keeps, h.dropAt = true, 0
		o.tellKeeper(h, worker.HistoryKeep)
	case !keeps && h.keeps:
		h.keeps, h.catchUp, h.dropAt = false, 0, now+historyLinger
		o.tellKeeper(h, worker.HistoryLapse)
	}
	if behind || h.keeps && slices.ContainsFunc(others, func(name string) bool { return !slices.Contains(o.histories.others, name) }) {
		h.catchUp = now + historyCatchUp
		h.fetches++
		o.barrier(historyBarrier, func(int, int) {
			o.fetchHistory(h, everyNode, func() {
				h.fetches--
				o.look = true
			})
		})
	}
}

// behind says that a history is kept here that has not been fetched from those who kept it before.
func (x *histories) behind() bool {
	return slices.ContainsFunc(x.held, func(h heldHistory) bool { return h.keeps && h.fetches > 0 })
}

// takeHistories takes over the histories of a node that is about to leave, as far as they are this one's to
// keep then, and fetches what it has.
func (o *cluster) takeHistories(from *peer, done func()) {
	o.histories.stale = true
	o.tickHistories(o.h.loop.Now())
	o.barrier(historyBarrier, func(int, int) {
		left := 1
		over := func() {
			if left--; left == 0 {
				done()
			}
		}
		for i := range o.histories.held {
			if h := &o.histories.held[i]; h.keeps {
				left++
				o.fetchHistory(h, func(p *peer) bool { return p == from }, over)
			}
		}
		over()
	})
}

func (o *cluster) tellKeeper(h *heldHistory, level uint8) {
	o.h.step(worker.Input{Kind: worker.InHistory, Realm: h.realm, History: &h.h, Level: level})
}

// fetchHistory asks those nodes for what they have, and takes it in.
func (o *cluster) fetchHistory(h *heldHistory, whom func(*peer) bool, done func()) {
	o.askThose(wire.QuestionHistory, history.AppendName(nil, h.realm, &h.h), questionWait, whom, func(answer []byte) {
		if h.keeps {
			o.h.worker.MergeHistory(h.realm, &h.h, history.ParseEvents(answer))
		}
	}, func(bool) { done() })
}

// questionHistory answers another node with what is kept here.
func (o *cluster) questionHistory(_ *peer, question []byte, reply func([]byte, bool)) {
	realm, h, ok := history.ParseName(question)
	if !ok {
		reply(nil, false)
		return
	}
	reply(o.h.worker.AppendHistory(nil, realm, &h), true)
}

// events answers a query of a history. It asks the keepers, and all nodes that may have been one a moment ago
// according to the tables.
func (o *cluster) events(q *route.Query, answer func(route.Response)) {
	if q.Prepared != nil {
		answer(*q.Prepared)
		return
	}
	h := history.Lookup(o.n.realms, q)
	if h == nil {
		if o.tables.Subscription(q.Realm, q.ID) == nil {
			answer(route.Response{Err: wamp.ErrNoSuchSubscription})
			return
		}
		answer(history.Respond(q, &route.HistoryConfig{}, nil))
		return
	}
	name := history.AppendName(nil, q.Realm, h)
	keepers := o.keepers(string(name), o.histories.others)
	nodes := o.n.realms.Get(q.Realm).Cell.Load().Broker.Get(broker.Key{Match: h.Match, Topic: h.Topic}).Nodes
	events := history.ParseEvents(o.h.worker.AppendHistory(nil, q.Realm, h))
	o.askThose(wire.QuestionHistory, name, questionWait, func(p *peer) bool {
		return slices.Contains(keepers, p.name) || nodes.Has(uint8(p.slot))
	}, func(b []byte) {
		events = broker.MergeHistories(events, history.ParseEvents(b))
	}, func(complete bool) {
		a := history.Respond(q, h, events)
		a.Incomplete = a.Incomplete || !complete || o.anyMissing()
		answer(a)
	})
}
