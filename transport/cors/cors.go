package cors

import (
	"errors"
	"net/http"
)

var errWebPagesNotAllowed = errors.New("this endpoint does not accept requests from web pages")

// Check returns an error if the page that sent a request may not use the endpoint, and otherwise
// sets the CORS response headers. A request without an Origin header is always allowed. checkOrigin
// makes the decision; if it is nil, all pages are rejected. The error's text is meant for the
// page's developer.
func Check(w http.ResponseWriter, r *http.Request, checkOrigin func(*http.Request) error) error {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return nil
	}

	w.Header().Add("Vary", "Origin")
	if checkOrigin == nil {
		return errWebPagesNotAllowed
	}
	if err := checkOrigin(r); err != nil {
		return err
	}

	w.Header().Set("Access-Control-Allow-Origin", origin)
	w.Header().Set("Access-Control-Allow-Credentials", "true")
	return nil
}

// CheckGet is like Check, for a GET request whose response contains private data. Browsers send no
// Origin header with a same-origin GET, so a page that has reached a loopback port through DNS
// rebinding would pass as a non-browser client. If Origin is missing, CheckGet therefore checks the
// request's Host as the origin.
func CheckGet(w http.ResponseWriter, r *http.Request, checkOrigin func(*http.Request) error) error {
	if r.Host == "" || checkOrigin == nil || r.Header.Get("Origin") != "" {
		return Check(w, r, checkOrigin)
	}

	r = r.Clone(r.Context())
	r.Header.Set("Origin", "http://"+r.Host)
	return checkOrigin(r)
}

// RespondToPreflight responds to an OPTIONS request with the methods and headers that a page may
// use.
func RespondToPreflight(w http.ResponseWriter, methods, headers string) {
	w.Header().Set("Access-Control-Allow-Methods", methods)
	w.Header().Set("Access-Control-Allow-Headers", headers)
	w.WriteHeader(http.StatusNoContent)
}
