//go:build !slim

package admin

import (
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"kleeblatt/transport/sse"
)

// Open status pages receive two kinds of server-sent events. The event "now" is sent whenever the
// node has checked its cluster, and the event "past" when the timeline has a new point or event.
// Each update is encoded once for all pages, and only while a page is open.

// maxOpenStatusPages limits the open status pages, so that most of the port's connections remain
// for other clients.
const maxOpenStatusPages = 32

// statusPageStreamer streams updates to the status pages that are open in browsers.
type statusPageStreamer struct {
	handler       *handler
	mu            sync.Mutex // guards the following fields
	openPageCount int
	lastUpdate    pageUpdate
	linkRateMeter linkRateMeter
}

// pageUpdate holds the server-sent events that all open status pages receive after one check of the
// cluster. It is immutable.
type pageUpdate struct {
	pageData            statusPageData
	pageDataEvent       []byte // the encoding of view as a server-sent event
	timelineEvent       []byte
	timelineChangeCount uint64          // the timeline's change count when timelineEvent was encoded
	nextAlarmCheckDone  <-chan struct{} // a channel that is closed at the next check of the cluster
}

// currentUpdate returns the latest update for the status pages. It builds a new one if the node has
// checked its cluster since the last call.
func (s *statusPageStreamer) currentUpdate() pageUpdate {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.lastUpdate.nextAlarmCheckDone != nil {
		select {
		case <-s.lastUpdate.nextAlarmCheckDone:
		default:
			return s.lastUpdate
		}
	}

	check := s.handler.source.Look()
	t := pageUpdate{
		pageData:            newStatusPageData(s.handler, &check, &s.linkRateMeter),
		timelineEvent:       s.lastUpdate.timelineEvent,
		timelineChangeCount: check.Past.Changes,
		nextAlarmCheckDone:  check.Next,
	}
	t.pageDataEvent = encodeServerSentEvent("now", t.pageData)
	if t.timelineEvent == nil || t.timelineChangeCount != s.lastUpdate.timelineChangeCount {
		check.Past.Points = emptyIfNil(check.Past.Points)
		check.Past.Events = emptyIfNil(check.Past.Events)
		t.timelineEvent = encodeServerSentEvent("past", check.Past)
	}

	s.lastUpdate = t
	return t
}

func encodeServerSentEvent(name string, v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("admin: cannot encode an event: " + err.Error())
	}
	return append(append([]byte("event: "+name+"\ndata: "), sse.Escape(b)...), "\n\n"...)
}

// tryAddPage increments the number of open status pages. It returns false instead if
// maxOpenStatusPages are already open.
func (s *statusPageStreamer) tryAddPage() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.openPageCount == maxOpenStatusPages {
		return false
	}
	s.openPageCount++
	return true
}

func (s *statusPageStreamer) removePage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.openPageCount--
}

// serveEventStream sends server-sent events to one status page until the browser disconnects, or
// its token is removed.
func (s *statusPageStreamer) serveEventStream(w http.ResponseWriter, r *http.Request) {
	if !s.tryAddPage() {
		http.Error(w, "too many status pages are open: close some of them", http.StatusServiceUnavailable)
		return
	}
	defer s.removePage()

	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx buffers responses by default
	c := http.NewResponseController(w)
	c.SetReadDeadline(time.Time{}) // the stream never ends, so the read deadline is removed

	for changes, first := uint64(0), true; ; first = false {
		t := s.currentUpdate()
		c.SetWriteDeadline(time.Now().Add(requestTimeout))
		w.Write(t.pageDataEvent)
		if first || t.timelineChangeCount != changes {
			w.Write(t.timelineEvent)
			changes = t.timelineChangeCount
		}
		if c.Flush() != nil {
			return
		}

		select {
		case <-t.nextAlarmCheckDone:
		case <-r.Context().Done():
			return
		}
		if s.handler.requiresToken && !s.handler.hasValidToken(r) {
			return
		}
	}
}
