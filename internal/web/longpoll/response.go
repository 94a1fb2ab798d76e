package longpoll

import (
	"errors"
	"net/http"
	"strconv"
	"time"
)

// writeTimeout is how long a client may take to read a response.
const writeTimeout = 30 * time.Second

// response is the result of a request.
type response struct {
	status      int
	contentType string
	parts       [][]byte // the body; the parts may alias queued messages
	// onDone, unless it is nil, must be called once when the parts are no longer needed.
	onDone func(wasDelivered bool)
}

func errorResponse(status int, text string) response {
	return response{status: status, contentType: "text/plain; charset=utf-8", parts: [][]byte{[]byte(text + "\n")}}
}

// unavailableResponse refuses a request that can succeed later.
func unavailableResponse(err error) response {
	return errorResponse(http.StatusServiceUnavailable, err.Error())
}

// emptyResponse returns a successful response without a body.
func (s *Server) emptyResponse() response {
	if s.cfg.UseStatusAccepted {
		return response{status: http.StatusAccepted}
	}
	return response{status: http.StatusNoContent}
}

func (r response) size() (n int) {
	for _, part := range r.parts {
		n += len(part)
	}
	return n
}

// chunk returns a copy of up to limit bytes of the body, from the given offset.
func (r response) chunk(offset, limit int) []byte {
	chunk := make([]byte, 0, min(limit, r.size()-offset))
	for _, part := range r.parts {
		skipped := min(offset, len(part))
		offset -= skipped
		part = part[skipped:]
		chunk = append(chunk, part[:min(len(part), limit-len(chunk))]...)
	}
	return chunk
}

func (r response) done(wasDelivered bool) {
	if r.onDone != nil {
		r.onDone(wasDelivered)
	}
}

// writeTo sends the response to the client.
func (r response) writeTo(w http.ResponseWriter) {
	writeHeader(w, r.status, r.contentType, r.size())
	r.done(writeBody(w, r.parts...) == nil)
}

func writeHeader(w http.ResponseWriter, status int, contentType string, size int) {
	h := w.Header()
	if size > 0 {
		h.Set("Content-Type", contentType)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Content-Length", strconv.Itoa(size)) // lets the client detect a truncated body
	}

	// The connection is closed, because the memory of an idle one is not charged to any pool.
	if status == http.StatusServiceUnavailable {
		h.Set("Retry-After", "1")
		h.Set("Connection", "close")
	}
	w.WriteHeader(status)
}

// writeBody writes and flushes the parts within writeTimeout.
func writeBody(w http.ResponseWriter, parts ...[]byte) error {
	if len(parts) == 0 {
		return nil
	}

	controller := http.NewResponseController(w)
	controller.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only for writers without deadlines
	defer controller.SetWriteDeadline(time.Time{})

	for _, part := range parts {
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	if err := controller.Flush(); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return nil
}
