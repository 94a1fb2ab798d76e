package admin

import "net/http"

// URIQuery selects procedures, or topics that have a subscription or a retained event.
type URIQuery struct {
	WantsProcedures bool
	Realm           string // "" for all
	Search          string // words that must each occur in the URI or realm, ignoring case
	Limit           int
}

// URIList is the response of /topics and /procedures.
type URIList struct {
	URIs    []ListedURI `json:"uris"` // sorted by URI
	HasMore bool        `json:"more"`
}

// ListedURI is a topic, a procedure or a pattern of either.
type ListedURI struct {
	Realm     string `json:"realm"`
	URI       string `json:"uri"`
	Match     string `json:"match"`
	Receivers int    `json:"receivers"` // the subscribers or callees on the reachable nodes
}

func (h *handler) addURIRoutes(mux *http.ServeMux) {
	serveList := h.requireToken(func(w http.ResponseWriter, r *http.Request) {
		params := r.URL.Query()
		limit, err := parseLimit(params, DefaultTrafficRows, MaxTrafficRows)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		list, err := h.clusterAdmin.ListURIs(URIQuery{
			WantsProcedures: r.URL.Path == "/procedures",
			Realm:           params.Get("realm"),
			Search:          params.Get("q"),
			Limit:           limit,
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}

		list.URIs = emptyIfNil(list.URIs)
		writeJSON(w, http.StatusOK, list)
	})
	mux.HandleFunc("GET /topics", serveList)
	mux.HandleFunc("GET /procedures", serveList)
}
