package pertopic

import (
	"slices"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/machine"
	"kleeblatt/internal/reserve"
	"kleeblatt/internal/wire"
)

// Result is the history of a topic. Readers share Records, so they must not modify it.
type Result struct {
	Records []wire.Record // oldest first
	Cut     wire.Cut
	// Refused is true if too many reads are waiting.
	Refused bool
	// Available is true if a keeper has responded.
	Available bool
	// Complete is false if nodes that have not responded may have further events.
	Complete bool
}

type read struct {
	key     Key
	owner   reserve.Owner // of its place in the queue
	callers []func(Result)
	result  Result
	log     log
	failed  []string // the peers that have not responded
}

// Read collects the history of a topic, including every event that has reached Record on a node that responds. user is
// the caller's authid, or "" if the caller is anonymous.
func (h *Histories) Read(k Key, user string, done func(Result)) {
	r := h.reads.join(k, reserve.Owner{Realm: k.Realm, User: user, Templated: h.policy.Templated(k.Realm)})
	if r == nil {
		done(Result{Refused: true})
		return
	}
	r.callers = append(r.callers, done)
}

func (h *Histories) startReads() {
	for n := 0; n < maxReads && h.reads.canStart(); n++ {
		r := h.reads.start()
		keepers := h.keepersOf(r.key)
		h.ask(r, keepers, false, func() { h.ask(r, keepers, true, func() { h.finish(r) }) })
	}
}

// ask merges the events of the keepers, or of all other nodes. It skips a suspect node instead of waiting for it.
func (h *Histories) ask(r *read, keepers [keeperCount]*keeper, askKeepers bool, done func()) {
	if t := h.store.Get(r.key); t != nil {
		h.editorOf(r).merge(t.marks, t.records)
	}
	r.result.Available = askKeepers && slices.Contains(keepers[:], h.self)
	body := appendSection(appendClock(nil, h.now()), section{Key: r.key})
	join := machine.NewJoin(done)
	for p := range h.host.Peers {
		switch {
		case askKeepers != slices.ContainsFunc(keepers[:], func(k *keeper) bool { return k != nil && k.Name == p.Name }):
		case p.State == gossip.Reachable:
			join.Add()
			h.host.Request(p.Name, QuestionRead, body, peer.RequestTimeout, func(response []byte, ok bool) {
				sections, ok := h.receive(response, ok)
				if len(sections) == 1 && sections[0].Key == r.key {
					h.editorOf(r).merge(sections[0].marks, sections[0].records)
				}
				if r.result.Available = r.result.Available || ok && askKeepers; !ok {
					r.failed = append(r.failed, p.Name)
				}
				join.Done()
			})
		case p.Routed() || p.Missing() || p.CutOff && h.policy.Durable(r.key.Realm):
			r.failed = append(r.failed, p.Name)
		}
	}
	join.Done()
}

// editorOf returns the editor of a read's log.
func (h *Histories) editorOf(r *read) editor {
	limits, _ := h.policy.TopicHistories(r.key.Realm).Limits(r.key.Topic)
	return editor{log: &r.log, limits: limits, wall: h.host.Wall()}
}

func (h *Histories) finish(r *read) {
	h.reads.inFlight--
	h.editorOf(r).expire()
	r.result.Records, r.result.Cut = r.log.records, r.log.bounds().cut()
	r.result.Complete = len(r.failed) < keeperCount && !slices.ContainsFunc(r.failed, func(name string) bool { return !h.excused(name, r.key) })
	for _, done := range r.callers {
		done(r.result)
	}
}

// excused reports whether a node that has not responded has no events that the other keeper lacks. A silent node may be
// acknowledging publications beyond a partition, and a crashed one may have stored some that it has not passed on.
func (h *Histories) excused(name string, k Key) bool {
	p, known := h.host.Peer(name)
	return !known || p.State == gossip.Buried || p.Refusing && !h.policy.Durable(k.Realm)
}

// ServeRead returns this node's events of one topic, including those that have expired by its own clock. legacy is as in Peer.
func (h *Histories) ServeRead(body []byte, legacy bool) (response []byte, ok bool) {
	sections, ok := h.receive(body, true)
	if !ok || len(sections) != 1 {
		return nil, false
	}
	response = appendClock(nil, h.now())
	if t := h.store.Get(sections[0].Key); t != nil {
		s := section{Key: t.Key(), records: t.records}
		if !legacy {
			s.marks = t.marks
		}
		response = appendSection(response, s)
	}
	return response, true
}
