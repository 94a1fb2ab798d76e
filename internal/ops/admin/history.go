package admin

import (
	"encoding/json"
	"net/http"
	"net/url"
	"time"
)

// Histories gives operators access to the event histories. Its methods are called from any
// goroutine.
type Histories interface {
	// Get returns the stored events of a topic, regardless of their recipient filters.
	Get(realm, topic string) (History, error)
	// ListTopics lists the topics with stored events on all nodes.
	ListTopics(HistoryTopicQuery) (HistoryTopics, error)
	// Clear deletes a topic's events on all nodes. The topic's history must be configured with
	// per_topic.
	Clear(realm, topic string) (ClearedHistory, error)
}

// ClearedHistory describes the effect of Histories.Clear.
type ClearedHistory struct {
	WasEmpty bool
	// descriptions of the places that still hold events of the topic: other histories, or the
	// topic's retained event
	UnclearedStores []string
}

// History is the response of /history/get.
type History struct {
	Events      []HistoryEvent `json:"events"`           // the stored events, oldest first
	Complete    bool           `json:"complete"`         // every node that may have events has responded
	AbsentNodes []string       `json:"absent,omitempty"` // the nodes that are known to be missing
	// some events were too large, or were evicted before the history reached its own limits
	HasEvictedEvents bool `json:"evicted,omitempty"`
	// older events were dropped because of a limit; set only for per_topic histories
	Truncated bool `json:"more,omitempty"`
}

// HistoryEvent is a stored event as operators see it.
type HistoryEvent struct {
	Topic       string `json:"topic"`
	Publication uint64 `json:"publication"`
	Timestamp   string `json:"timestamp"`
	// the publisher's authid, if it was disclosed
	Publisher          string          `json:"publisher_authid,omitempty"`
	Size               int             `json:"size"`
	HasRecipientFilter bool            `json:"filtered,omitempty"` // only some subscribers receive the event
	Args               json.RawMessage `json:"args,omitempty"`
	Kwargs             json.RawMessage `json:"kwargs,omitempty"`
	Error              string          `json:"error,omitempty"` // why the payload cannot be shown as JSON
}

// addHistoryRoutes adds the routes for histories. /history/get is a POST, so that a read-only token
// cannot read payloads.
func (h *handler) addHistoryRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /history", h.requireToken(serveHistoryTopics(h.histories)))
	mux.HandleFunc("POST /history/get", h.requireToken(h.getHistory))
	mux.HandleFunc("POST /history/clear", h.requireToken(func(w http.ResponseWriter, r *http.Request) {
		h.runAction(w, r, h.clearHistory)
	}))
}

func (h *handler) getHistory(w http.ResponseWriter, r *http.Request) {
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(actionTimeout))
	q := r.URL.Query()
	history, err := h.histories.Get(q.Get("realm"), q.Get("topic"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}

	history.Events = emptyIfNil(history.Events)
	writeJSON(w, http.StatusOK, history)
}

func (h *handler) clearHistory(q url.Values) (string, error) {
	cleared, err := h.histories.Clear(q.Get("realm"), q.Get("topic"))
	successText := "Cleared the history of " + q.Get("topic") + "."
	if cleared.WasEmpty {
		successText = "The history of " + q.Get("topic") +
			" was already empty. The topic is taken literally, not as a pattern."
	}
	for _, place := range cleared.UnclearedStores {
		successText += " This does not affect " + place + "."
	}
	return successText, err
}
