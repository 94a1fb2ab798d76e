package pertopic

import (
	"slices"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/machine"
	"kleeblatt/internal/wire"
)

const (
	// maxReads bounds the topics that are being fetched, and maxQueuedReads those that wait for that.
	maxReads       = 128
	maxQueuedReads = 1 << 16
)

// Result is the history of a topic. Readers share Records, so they must not modify it.
type Result struct {
	Records []wire.Record // oldest first
	// Available is false if no keeper has responded, or if too many reads are waiting.
	Available bool
	// Complete is false if nodes that have not responded may have further events.
	Complete bool
}

// reads are the reads that wait or are in flight. Callers share a read only until it starts, so each of them gets the events
// that were published before its call.
type reads struct {
	queue    []*read
	queued   map[Key]*read
	inFlight int
}

type read struct {
	key     Key
	callers []func(Result)
	result  Result
	payload int
	failed  []string // the peers that have not responded
}

func (r *reads) canStart() bool { return len(r.queue) > 0 && r.inFlight < maxReads }

// Read collects the history of a topic, including every event that has reached Record on a node that responds.
func (h *Histories) Read(k Key, done func(Result)) {
	x := &h.reads
	r := x.queued[k]
	if r == nil {
		if len(x.queue) >= maxQueuedReads {
			done(Result{})
			return
		}
		if x.queued == nil {
			x.queued = map[Key]*read{}
		}
		r = &read{key: k}
		x.queue, x.queued[k] = append(x.queue, r), r
	}
	r.callers = append(r.callers, done)
}

func (h *Histories) startReads() {
	x := &h.reads
	for n := 0; n < maxReads && x.canStart(); n++ {
		r := x.queue[0]
		delete(x.queued, r.key)
		if x.queue[0], x.queue = nil, x.queue[1:]; len(x.queue) == 0 {
			x.queue, x.queued = nil, nil
		}
		x.inFlight++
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
