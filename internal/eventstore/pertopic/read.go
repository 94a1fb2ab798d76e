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
	payload int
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
	r.merge(h.local(r.key))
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
					r.merge(sections[0].records)
				}
				if r.result.Available = r.result.Available || ok && askKeepers; !ok {
					r.failed = append(r.failed, p.Name)
				}
				join.Done()
			})
		case p.Routed() || p.Missing():
			r.failed = append(r.failed, p.Name)
		}
	}
	join.Done()
}

func (r *read) merge(records []wire.Record) {
	for _, x := range records {
		r.result.Records, r.payload = insert(r.result.Records, r.payload, x)
	}
}

func (h *Histories) finish(r *read) {
	h.reads.inFlight--
	limits, _ := h.policy.TopicHistories(r.key.Realm).Limits(r.key.Topic)
	r.result.Records = r.result.Records[excess(h.now(), r.result.Records, r.payload, limits):]
	// One dead node has no events that the other keeper lacks. A live one may have its own latest publications.
	r.result.Complete = len(r.failed) < keeperCount && !slices.ContainsFunc(r.failed, func(name string) bool {
		p, known := h.host.Peer(name)
		return known && !p.Refusing && (p.Routed() || p.State == gossip.Hidden)
	})
	for _, done := range r.callers {
		done(r.result)
	}
}

func (h *Histories) local(k Key) []wire.Record {
	if t := h.store.Get(k); t != nil {
		return h.store.Read(h.now(), t, 0)
	}
	return nil
}

// ServeRead returns this node's events of one topic.
func (h *Histories) ServeRead(body []byte) (response []byte, ok bool) {
	sections, ok := h.receive(body, true)
	if !ok || len(sections) != 1 {
		return nil, false
	}
	response = appendClock(nil, h.now())
	if records := h.local(sections[0].Key); len(records) > 0 {
		response = appendSection(response, section{Key: sections[0].Key, records: records})
	}
	return response, true
}
