package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"kleeblatt/internal/session/tail"
	"kleeblatt/transport/sse"
)

// tailHeartbeatInterval is how often /tail sends an event although there are no lines.
const tailHeartbeatInterval = time.Second

// TailLine is a line of /tail.
type TailLine struct {
	Time time.Time `json:"time"`
	tail.Line
}

// TailSource watches the cluster until the context ends or send fails. It calls send several times
// a second, also without lines.
type TailSource func(ctx context.Context, f tail.Filter, send func([]TailLine) error) error

// serveTail handles GET /tail?realm=&user=&prefix=&payloads=. Each server-sent event has a list of
// lines.
func (h *handler) serveTail(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	payloads, err := strconv.ParseBool(cmp.Or(query.Get("payloads"), "false"))
	f := tail.Filter{
		Realm:    query.Get("realm"),
		User:     query.Get("user"),
		Prefix:   query.Get("prefix"),
		Payloads: payloads,
	}
	if h.refuseTokenAsUser(w, f.User) {
		return
	}

	switch {
	case err != nil:
		http.Error(w, "payloads must be true or false", http.StatusBadRequest)
	case max(len(f.Realm), len(f.User), len(f.Prefix)) > tail.MaxTextBytes:
		http.Error(w, fmt.Sprintf("the realm, user and prefix are limited to %d bytes each", tail.MaxTextBytes),
			http.StatusBadRequest)
	case payloads && !h.authorizePayloads(r):
		http.Error(w, "the token is read-only: payloads require a token with full access", http.StatusForbidden)
	case r.Method == http.MethodGet:
		h.streamTail(w, r, f)
	}
}

// authorizePayloads reports whether a request may see payloads, and writes the decision to the
// audit log.
func (h *handler) authorizePayloads(r *http.Request) bool {
	a := h.newAuditEntry(r)
	a.wasRefused = !h.hasFullAccess(withAuditEntry(r, a))
	a.Log(h.log)
	return !a.wasRefused
}

func (h *handler) streamTail(w http.ResponseWriter, r *http.Request, f tail.Filter) {
	out := http.NewResponseController(w)
	out.SetReadDeadline(time.Time{})

	var lastSent time.Time
	err := h.tail(r.Context(), f, func(lines []TailLine) error {
		switch {
		case len(lines) == 0 && time.Since(lastSent) < tailHeartbeatInterval:
			return nil
		case !h.hasFullAccess(r) && (f.Payloads || !h.hasValidToken(r)):
			return errors.New("the token is no longer valid")
		case lastSent.IsZero():
			w.Header().Set("Content-Type", "text/event-stream")
			w.Header().Set("X-Accel-Buffering", "no")
		}

		lastSent = time.Now()
		out.SetWriteDeadline(lastSent.Add(requestTimeout))
		data, err := json.Marshal(emptyIfNil(lines))
		if err != nil {
			return err
		}
		fmt.Fprintf(w, "event: lines\ndata: %s\n\n", sse.Escape(data))
		return out.Flush()
	})
	if lastSent.IsZero() {
		http.Error(w, err.Error(), http.StatusConflict)
	}
}
