//go:build !slim

package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAdminErrorNamesTheProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()

	address := proxy.Listener.Addr().String()
	flags := adminAPIFlags{address: "https://" + address, proxy: "http://ann:secret@" + address}
	c, err := flags.newClient()
	if err != nil {
		t.Fatalf("create the admin client: %v", err)
	}

	_, err = c.request(t.Context(), http.MethodGet, "/cluster", nil)

	if want := "through the proxy " + address + ": status 403"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the refused request returned %v, want an error with %q", err, want)
	}
}
