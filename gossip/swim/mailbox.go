package swim

import (
	"sync"
	"time"
)

// mailbox queues the events for OnEvent, and its put method never blocks. A probe response
// (EvProbe) or table version (EvHead) replaces a queued event of the same kind for the same member,
// so the length is bounded by the number of members and membership changes.
type mailbox struct {
	mu                  sync.Mutex
	queue               []Event
	probeIndexByMember  map[string]int // the index in queue of each member's EvProbe
	versionIndexByOwner map[string]int // the index in queue of each member's table version event (EvHead)
	readySignal         chan struct{}  // receives a signal when an event is queued
}

func newMailbox() *mailbox {
	return &mailbox{
		probeIndexByMember:  map[string]int{},
		versionIndexByOwner: map[string]int{},
		readySignal:         make(chan struct{}, 1),
	}
}

func (m *mailbox) put(e Event) {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch e.Kind {
	case EvProbe:
		if i, ok := m.probeIndexByMember[e.Name]; ok {
			m.queue[i] = e
			return
		}
		m.probeIndexByMember[e.Name] = len(m.queue)
	case EvHead:
		if i, ok := m.versionIndexByOwner[e.Name]; ok {
			if old := &m.queue[i]; old.Incarnation.Less(e.Incarnation) ||
				(old.Incarnation == e.Incarnation && old.Version < e.Version) {
				*old = e
			}
			return
		}
		m.versionIndexByOwner[e.Name] = len(m.queue)
	}

	m.queue = append(m.queue, e)
	select {
	case m.readySignal <- struct{}{}:
	default:
	}
}

// takeQueuedEvents removes and returns all queued events. It reuses spare as the new queue.
func (m *mailbox) takeQueuedEvents(spare []Event) []Event {
	m.mu.Lock()
	defer m.mu.Unlock()

	q := m.queue
	clear(spare) // release the delivered events
	m.queue = spare[:0]
	clear(m.probeIndexByMember)
	clear(m.versionIndexByOwner)
	return q
}

// deliver passes events to onEvent until stop is closed, and then delivers those that remain.
func (m *mailbox) deliver(onEvent func(Event), stop <-chan struct{}) {
	var q []Event
	for {
		select {
		case <-m.readySignal:
		case <-stop:
			for _, e := range m.takeQueuedEvents(q) {
				onEvent(e)
			}
			return
		}

		q = m.takeQueuedEvents(q)
		for _, e := range q {
			onEvent(e)
		}
	}
}

// sleep waits for d. It returns false if stop is closed first.
func sleep(d time.Duration, stop <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stop:
		return false
	}
}
