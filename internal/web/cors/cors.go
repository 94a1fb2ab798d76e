package cors

import (
	"errors"
	"net/http"
)

var errNoPages = errors.New("this endpoint does not accept requests from web pages")

// Admits says whether the page that a request comes from may use what is served here, and tells the browser so. What
// comes from no page is admitted. judge says why a page is not; nil: no pages at all. So does the answer, for its owner.
func Admits(w http.ResponseWriter, r *http.Request, judge func(*http.Request) error) error {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return nil
	}
	w.Header().Add("Vary", "Origin")
	if judge == nil {
		return errNoPages
	}
	if err := judge(r); err != nil {
		return err
	}
	w.Header().Set("Access-Control-Allow-Origin", origin)
	w.Header().Set("Access-Control-Allow-Credentials", "true")
	return nil
}

// AdmitsGet is Admits for a GET request with a private response. Browsers send no Origin with a same-origin GET, so a page that
// has reached a loopback port through DNS rebinding would pass as a program. The request's Host is that page's origin.
func AdmitsGet(w http.ResponseWriter, r *http.Request, judge func(*http.Request) error) error {
	if r.Host == "" || judge == nil || r.Header.Get("Origin") != "" {
		return Admits(w, r, judge)
	}
	r = r.Clone(r.Context())
	r.Header.Set("Origin", "http://"+r.Host)
	return judge(r)
}

// Preflight answers OPTIONS: which methods and headers a page may use.
func Preflight(w http.ResponseWriter, methods, headers string) {
	w.Header().Set("Access-Control-Allow-Methods", methods)
	w.Header().Set("Access-Control-Allow-Headers", headers)
	w.WriteHeader(http.StatusNoContent)
}
