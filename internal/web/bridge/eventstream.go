package bridge

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// heartbeatInterval is shorter than the idle timeouts of common proxies and load balancers.
	heartbeatInterval = 15 * time.Second
	// streamWriteBytes is how much a client must accept within answerTimeout.
	streamWriteBytes = 64 << 10
)

// streamEvent is the data of a message event.
type streamEvent struct {
	ID      uint64          `json:"id"`
	Topic   string          `json:"topic"`
	Args    json.RawMessage `json:"args"`
	Kwargs  json.RawMessage `json:"kwargs"`
	Details json.RawMessage `json:"details"`
}

// streamEnd is the data of the final event.
type streamEnd struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// eventStream writes a response as server-sent events. The request's handler owns it, and shares only the writer with the
// heartbeat timer.
type eventStream struct {
	broken func() // called once if a write fails

	mu        sync.Mutex
	w         http.ResponseWriter // nil after the end or a failed write
	control   *http.ResponseController
	heartbeat *time.Timer
}

// startEventStream starts the response. The caller must call end before the handler returns.
func startEventStream(w http.ResponseWriter, broken func()) *eventStream {
	h := w.Header()
	h.Set("Content-Type", "text/event-stream; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store, no-transform") // a proxy that compresses also buffers
	h.Set("X-Accel-Buffering", "no")                 // nginx buffers by default
	h.Set("Connection", "close")                     // an idle connection would delay the drain that has ended the stream
	s := &eventStream{broken: broken, w: w, control: http.NewResponseController(w)}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.heartbeat = time.AfterFunc(heartbeatInterval, s.beat)
	s.write([]byte(": subscribed\n\n"))
	return s
}

// send buffers an event of the given type, or of the default type "message" if that is empty. Its data is one line, because the
// encoder removes the white space from JSON that a publisher has indented, and strings cannot contain raw line breaks.
func (s *eventStream) send(eventType string, data any) error {
	var text bytes.Buffer
	if eventType != "" {
		text.WriteString("event: " + eventType + "\n")
	}
	text.WriteString("data: ")
	if err := encodeJSON(&text, data); err != nil {
		return err
	}
	text.WriteByte('\n')
	s.mu.Lock()
	defer s.mu.Unlock()
	s.write(text.Bytes())
	return nil
}

// flush sends the buffered events.
func (s *eventStream) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushLocked()
}

// end sends the final event. Later calls write nothing.
func (s *eventStream) end(why streamEnd) {
	s.send("end", why)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushLocked()
	s.heartbeat.Stop()
	s.w = nil
}

// beat sends a comment, which keeps proxies from closing an idle stream and detects a client that has vanished.
func (s *eventStream) beat() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.write([]byte(": heartbeat\n\n"))
	s.flushLocked()
}

// flushLocked also postpones the next heartbeat. s.mu is held.
func (s *eventStream) flushLocked() {
	if s.try(s.control.Flush) {
		s.heartbeat.Reset(heartbeatInterval)
	}
}

// write buffers text, and blocks while the buffer is full. s.mu is held.
func (s *eventStream) write(text []byte) {
	for chunk := range slices.Chunk(text, streamWriteBytes) {
		s.try(func() error {
			_, err := s.w.Write(chunk)
			return err
		})
	}
}

// try runs one write under a deadline and reports whether it succeeded. A failure ends the stream. s.mu is held.
func (s *eventStream) try(write func() error) bool {
	if s.w == nil {
		return false
	}
	s.control.SetWriteDeadline(time.Now().Add(answerTimeout))
	if write() != nil {
		s.w = nil
		s.broken()
	}
	return s.w != nil
}
