package admin

import (
	"net/http"
	"time"
)

// MaxHistoryTopics is the largest page of /history. Even with the longest URIs, all escaped, it
// fits in one response between nodes.
const MaxHistoryTopics = 2000

// HistoryTopicQuery selects a page of topics.
type HistoryTopicQuery struct {
	Realm  string `json:"realm"`
	Prefix string `json:"prefix"`
	After  string `json:"after"`
	Limit  int    `json:"limit"`
}

// HistoryTopics is the response of /history.
type HistoryTopics struct {
	Topics        []HistoryTopic `json:"topics"`         // sorted by name
	NextPageAfter string         `json:"next,omitempty"` // "" on the last page
	Complete      bool           `json:"complete"`       // every node that may have events has responded
	Missing       []MissingPeer  `json:"missing,omitempty"`
}

// HistoryTopic is a topic with stored events.
type HistoryTopic struct {
	Topic string `json:"topic"`
	// some of the events are in a history without per_topic, which cannot be cleared
	IsShared bool `json:"shared,omitempty"`
}

func serveHistoryTopics(histories Histories) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).SetWriteDeadline(time.Now().Add(actionTimeout))
		params := r.URL.Query()
		limit, err := parseLimit(params, MaxHistoryTopics, MaxHistoryTopics)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		page, err := histories.ListTopics(HistoryTopicQuery{
			Realm:  params.Get("realm"),
			Prefix: params.Get("prefix"),
			After:  params.Get("after"),
			Limit:  limit,
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusConflict)
			return
		}

		page.Topics = emptyIfNil(page.Topics)
		writeJSON(w, http.StatusOK, page)
	}
}
