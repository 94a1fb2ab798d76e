package cluster

import (
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/history"
)

const (
	// maxConcurrentFetches is the number of histories that may be fetched concurrently. Each fetch has one request in flight.
	maxConcurrentFetches = 4
	// fetchTimeout is the timeout of one fetch request. It rarely expires, because a request fails as soon as its link
	// does.
	fetchTimeout = time.Minute
	// A failed fetch request is repeated after peer.RetryDelay, at most maxFetchFailures times in a row, and only while
	// the peer is still routable.
	maxFetchFailures = 20
)

// historyFetcher fetches the histories without per_topic from peers, and serves their fetches.
type historyFetcher struct {
	*histories
	waitingFetches []*historyFetch // the fetches that have not started yet
	runningFetches []*historyFetch
	failedFetches  []*historyFetch // the fetches that wait for a retry, ordered by retryAt
	receivedBytes  int             // the bytes of events received so far
	abandonedCount uint64          // the number of fetches that have ended without all events
}

// historyFetch fetches one history from one peer.
type historyFetch struct {
	historyIndex  int
	peerName      string
	confirmToPeer bool              // set if the peer expects wire.RequestHistoryReceived at the end
	transfer      *history.Transfer // nil until the event ids have arrived, and always nil for peers before release 0.4
	onDone        func()

	consecutiveFailures int
	retryAt             int64
	onRetry             func()
}

func (x *historyFetcher) init(h *histories) {
	x.histories = h
	for _, kind := range []wire.RequestKind{wire.RequestHistoryIDs, wire.RequestHistoryChunk, wire.RequestHistoryReceived} {
		h.cluster.mesh.Handle(kind, func(_ string, body []byte, respond func([]byte, bool)) { respond(x.serveTransfer(kind, body)) })
	}
}

func (x *historyFetcher) serveTransfer(kind wire.RequestKind, body []byte) (response []byte, ok bool) {
	c := x.cluster
	realm, h, rest, ok := history.CutName(body)
	if !ok {
		return nil, false
	}
	c.shutdownHandover.fetchesServed++
	events := x.localEvents(&realmHistory{realm, h})
	switch kind {
	case wire.RequestHistoryIDs:
		return history.AppendIDs(nil, events), true
	case wire.RequestHistoryChunk:
		x.replicas.PostponeEventDrops(c.Now())
		return history.EncodeRequestedBatch(events, rest), true
	}
	c.shutdownHandover.markHistoryConfirmed(string(body))
	return nil, true
}

func (x *historyFetcher) localEvents(h *realmHistory) []*broker.HistoryEvent {
	return x.cluster.workers.Histories().HistoryStore().Events(x.cluster.realms.Get(h.realm), &h.HistoryConfig)
}

// fetchHistory requests the events of one history from a peer, merges them into the local history, and then calls f.onDone.
func (x *historyFetcher) fetchHistory(f *historyFetch) {
	if x.cluster.Member(f.peerName).release().IsBefore(peer.Release04) {
		x.waitingFetches = append(x.waitingFetches, f)
		x.startFetches()
		return
	}
	h := &x.byIndex[f.historyIndex]
	x.sendFetchRequest(f, wire.RequestHistoryIDs, h.encodedName(), func(ids []byte) {
		f.transfer = history.NewTransfer(ids)
		f.transfer.AddKnownEvents(x.localEvents(h))
		if f.transfer.IsComplete() {
			x.confirmAndFinish(f)
			return
		}
		x.waitingFetches = append(x.waitingFetches, f)
		x.startFetches()
	})
}

// startFetches starts waiting fetches until maxConcurrentFetches are running. Fetches of the same history run sequentially, so
// that no event is fetched twice.
func (x *historyFetcher) startFetches() {
	for len(x.runningFetches) < maxConcurrentFetches {
		i := slices.IndexFunc(x.waitingFetches, func(f *historyFetch) bool {
			return !slices.ContainsFunc(x.runningFetches, func(other *historyFetch) bool { return other.historyIndex == f.historyIndex })
		})
		if i < 0 {
			return
		}
		f := x.waitingFetches[i]
		x.waitingFetches = slices.Delete(x.waitingFetches, i, i+1)
		x.runningFetches = append(x.runningFetches, f)
		h := &x.byIndex[f.historyIndex]
		if f.transfer != nil {
			f.transfer.AddKnownEvents(x.localEvents(h))
			x.fetchNextChunk(f)
			continue
		}
		x.sendFetchRequest(f, wire.RequestHistory, h.encodedName(), func(events []byte) {
			x.receivedBytes += len(events)
			x.mergeFetchedEvents(f, history.ParseEvents(events))
			x.finishFetch(f)
		})
	}
}

func (x *historyFetcher) fetchNextChunk(f *historyFetch) {
	switch {
	case !x.replicas.IsReplica(f.historyIndex):
		x.finishFetch(f)
	case f.transfer.IsComplete():
		x.mergeFetchedEvents(f, f.transfer.Events())
		x.confirmAndFinish(f)
	default:
		x.sendFetchRequest(f, wire.RequestHistoryChunk, f.transfer.AppendRequest(x.byIndex[f.historyIndex].encodedName()), func(piece []byte) {
			x.receivedBytes += len(piece)
			f.transfer.ReceiveBatch(piece)
			x.fetchNextChunk(f)
		})
	}
}

func (x *historyFetcher) mergeFetchedEvents(f *historyFetch, events []*broker.HistoryEvent) {
	if h := &x.byIndex[f.historyIndex]; x.replicas.IsReplica(f.historyIndex) {
		x.cluster.workers.Histories().MergeHistory(h.realm, &h.HistoryConfig, events)
	}
}

// confirmAndFinish finishes a fetch that has received all events. If the peer is handing the history over, it first
// sends wire.RequestHistoryReceived to the peer.
func (x *historyFetcher) confirmAndFinish(f *historyFetch) {
	f.transfer = nil
	if f.confirmToPeer {
		x.sendFetchRequest(f, wire.RequestHistoryReceived, x.byIndex[f.historyIndex].encodedName(), func([]byte) { x.finishFetch(f) })
	} else {
		x.finishFetch(f)
	}
}

func (x *historyFetcher) finishFetch(f *historyFetch) {
	x.runningFetches = slices.DeleteFunc(x.runningFetches, func(other *historyFetch) bool { return other == f })
	f.onDone()
	x.startFetches()
}

// sendFetchRequest sends one request of a fetch, and passes the response to the callback. It schedules a retry after a failure.
// If the peer is lost or the retries are used up, it finishes the fetch with the events that have arrived.
func (x *historyFetcher) sendFetchRequest(f *historyFetch, kind wire.RequestKind, body []byte, then func(response []byte)) {
	c := x.cluster
	c.Call(f.peerName, kind, body, fetchTimeout, func(response []byte, err error) {
		switch m := c.Member(f.peerName); {
		case err == nil:
			f.consecutiveFailures = 0
			then(response)
		case m != nil && m.isRoutable() && f.consecutiveFailures < maxFetchFailures:
			f.consecutiveFailures++
			f.retryAt = c.Now() + peer.RetryDelay
			f.onRetry = func() { x.sendFetchRequest(f, kind, body, then) }
			x.failedFetches = append(x.failedFetches, f)
		default:
			x.abandonedCount++
			if f.transfer != nil {
				x.mergeFetchedEvents(f, f.transfer.Events())
			}
			x.finishFetch(f)
		}
	})
}

func (x *historyFetcher) retryFailed(now int64) {
	for machine.IsDue(x.wakeAt(), now) {
		f := x.failedFetches[0]
		x.failedFetches = slices.Delete(x.failedFetches, 0, 1)
		f.onRetry()
	}
}

// wakeAt returns when retryFailed is due, or 0.
func (x *historyFetcher) wakeAt() int64 {
	if len(x.failedFetches) == 0 {
		return 0
	}
	return x.failedFetches[0].retryAt
}
