package pertopic

import (
	"slices"
	"time"
)

// A burst of reads can request more bytes than a slow link transfers in a second. The link's
// heartbeats then wait behind the responses, and the nodes suspect each other. So the fetches from
// each replica start with a small window, as in TCP's slow start. The size of a response is not
// known in advance, so each fetch counts as its largest batch.

const (
	// initialFetchWindowBytes is how much may be in flight from one replica at first. Further
	// fetches wait.
	initialFetchWindowBytes = maxPushBytes
	// A response that takes less than promptFetchTime enlarges the window by its own size, and at
	// least by smallFetchBytes.
	promptFetchTime = int64(500 * time.Millisecond)
	// As long as the topics have at most smallFetchBytes, each response enlarges the window by
	// smallFetchGrowthBytes instead.
	smallFetchBytes       = firstFetchBatchBytes / 4
	smallFetchGrowthBytes = 8 * firstFetchBatchBytes
)

// fetchWindow limits the fetches that are in flight to one peer. It exists only while there are
// any.
type fetchWindow struct {
	limitBytes, inFlightBytes int
	waiting                   []waitingFetch
	hasLargeTopics            bool
}

type waitingFetch struct {
	fetch   *peerFetch
	request []byte
}

func (f *peerFetch) isFirstBatch() bool { return f.batchEnd == logPosition{} }

func (f *peerFetch) maxBatchBytes() int {
	if f.isFirstBatch() {
		return firstFetchBatchBytes
	}
	return maxPushBytes
}

// sendInWindow sends the request of a fetch, now or once it fits the peer's window. Later batches
// go first, so that reads finish one after another instead of all at the end.
func (f *peerFetch) sendInWindow(request []byte) {
	x := &f.reader.queue
	w := x.windowByPeer[f.peerName]
	if w == nil {
		w = &fetchWindow{limitBytes: initialFetchWindowBytes}
		if x.windowByPeer == nil {
			x.windowByPeer = map[string]*fetchWindow{}
		}
		x.windowByPeer[f.peerName] = w
	}

	index := len(w.waiting)
	for !f.isFirstBatch() && index > 0 && w.waiting[index-1].fetch.isFirstBatch() {
		index--
	}
	w.waiting = slices.Insert(w.waiting, index, waitingFetch{f, request})
	w.sendWaiting()
}

func (w *fetchWindow) sendWaiting() {
	for len(w.waiting) > 0 && w.inFlightBytes+w.waiting[0].fetch.maxBatchBytes() <= w.limitBytes {
		next := w.waiting[0]
		w.waiting = slices.Delete(w.waiting, 0, 1)
		w.send(next.fetch, next.request)
	}
}

func (w *fetchWindow) send(f *peerFetch, request []byte) {
	reader := f.reader
	bytes := f.maxBatchBytes()
	sentAt := reader.host.Now()
	w.inFlightBytes += bytes

	f.request(request, func(response []byte, err error) {
		w.inFlightBytes -= bytes
		if err != nil {
			w.failWaiting()
		} else if len(w.waiting) > 0 {
			w.grow(len(response), f.read.mergedEvents.payloadBytes, reader.host.Now()-sentAt)
		}

		f.handleResponse(response, err)
		w.sendWaiting()

		// A request can fail before Call returns, so a nested callback may have replaced this
		// window already.
		if w.inFlightBytes == 0 && reader.queue.windowByPeer[f.peerName] == w {
			delete(reader.queue.windowByPeer, f.peerName)
		}
	})
}

// grow enlarges the window after a response. knownBytes is the size of the events that the read had
// before.
func (w *fetchWindow) grow(responseBytes, knownBytes int, elapsed int64) {
	w.hasLargeTopics = w.hasLargeTopics || max(responseBytes, knownBytes) > smallFetchBytes
	if !w.hasLargeTopics {
		w.limitBytes += smallFetchGrowthBytes
	} else if elapsed < promptFetchTime {
		w.limitBytes += max(responseBytes, smallFetchBytes)
	}
}

// failWaiting fails the waiting fetches together with one that was in flight, so that they do not
// each wait for a failed peer.
func (w *fetchWindow) failWaiting() {
	waiting := w.waiting
	w.waiting = nil
	for _, x := range waiting {
		x.fetch.finish(false)
	}
}
