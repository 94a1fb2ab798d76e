//go:build !slim

package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync/atomic"

	"kleeblatt/internal/client"
)

func addProxyFlag(fs *flag.FlagSet, value *string) {
	fs.StringVar(value, "proxy", "",
		"`URL` of an HTTP proxy, or off\n(default: HTTPS_PROXY or HTTP_PROXY, if a direct connection fails)")
}

// adminProxy returns the function that selects the proxy for the requests to one admin API.
func adminProxy(option string) (func(*http.Request) (*url.URL, error), error) {
	fixed, err := client.ParseProxy(option)
	if err != nil {
		return nil, usageErrorf("--proxy: %v", err)
	}
	if option != "" {
		return http.ProxyURL(fixed), nil
	}

	var wasReached, hasHung atomic.Bool
	return func(r *http.Request) (*url.URL, error) {
		proxy, err := http.ProxyFromEnvironment(r)
		if proxy == nil || wasReached.Load() {
			return nil, err
		}

		// A hanging attempt is not repeated, because it would delay each refresh of the top
		// command.
		if hasHung.Load() {
			return proxy, nil
		}

		dialer := net.Dialer{Timeout: client.DirectHeadStart}
		address := net.JoinHostPort(r.URL.Hostname(), cmp.Or(r.URL.Port(), r.URL.Scheme))
		conn, err := dialer.DialContext(r.Context(), "tcp", address)
		if err != nil {
			hasHung.Store(os.IsTimeout(err))
			return proxy, nil
		}

		conn.Close()
		wasReached.Store(true)
		return nil, nil
	}, nil
}

// checkTunnelResponse explains a proxy's refusal. net/http would report only the proxy's own
// words, such as "Forbidden", which seem to come from the node and could repeat the password.
func checkTunnelResponse(_ context.Context, proxy *url.URL, connect *http.Request, response *http.Response) error {
	code := response.StatusCode
	if code == http.StatusOK {
		return nil
	}

	remedy := "check that the proxy allows and reaches " + connect.Host
	if code == http.StatusProxyAuthRequired {
		remedy = "check the user and password in the proxy's URL"
	}
	return fmt.Errorf("through the proxy %s: status %d %s: %s", proxy.Host, code, http.StatusText(code), remedy)
}
