package client

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
)

// Backends often have HTTPS_PROXY for other purposes, so the environment's proxy is only a
// fallback, and one that does not respond must not delay direct connections.

const (
	// DirectHeadStart is how long a direct attempt may hang before the proxy is tried too.
	DirectHeadStart = 2 * time.Second
	// strayProxyTimeout limits the attempt at the proxy if another URL works without it.
	strayProxyTimeout = 2 * time.Second
	// directRetryInterval is the pause between direct attempts while the proxy has not responded.
	directRetryInterval = time.Second
)

// proxyFallback is the state that a client's connection attempts share.
type proxyFallback struct {
	fromEnvironment func(*http.Request) (*url.URL, error)
	reachedURLs     sync.Map // its keys are the URLs that have worked without a proxy
	hasReachedAny   atomic.Bool
}

// proxyFor returns the environment's proxy for e, or nil.
func (f *proxyFallback) proxyFor(e endpoint) *url.URL {
	if _, wasReached := f.reachedURLs.Load(e.url); wasReached {
		return nil
	}

	target := &url.URL{Scheme: "http", Host: e.address}
	if e.usesTLS {
		target.Scheme = "https"
	}
	proxy, _ := f.fromEnvironment(&http.Request{URL: target}) // it fails only for HTTP_PROXY under CGI
	return proxy
}

// dial connects to e directly, or else through the environment's proxy.
func (f *proxyFallback) dial(ctx context.Context, e endpoint, cfg *Config) (messageConn, error) {
	ctx, cancel := context.WithCancel(ctx)
	var direct, proxied <-chan dialOutcome // nil unless the attempt is running
	defer func() {
		cancel()
		discardDial(direct)
		discardDial(proxied)
	}()

	tryDirect := func() { direct = startDial(func() (messageConn, error) { return dialDirect(ctx, e, cfg) }) }
	tryProxy := sync.OnceFunc(func() { proxied = f.startProxyDial(ctx, e, cfg) })
	overdue := time.After(DirectHeadStart)
	var retry <-chan time.Time
	var directErr, proxyErr error

	tryDirect()
	for directErr == nil || proxied != nil {
		select {
		case <-overdue:
			tryProxy()
		case <-retry:
			tryDirect()

		case outcome := <-direct:
			direct = nil
			if outcome.err == nil {
				f.reachedURLs.Store(e.url, true)
				f.hasReachedAny.Store(true)
				return outcome.conn, nil
			}

			tryProxy()
			if directErr == nil && proxied != nil {
				wake(e.onlyProxyLeft)
			}
			directErr = cmp.Or(directErr, outcome.err)
			retry = time.After(directRetryInterval)

		case outcome := <-proxied:
			proxied = nil
			if outcome.err == nil {
				return outcome.conn, nil
			}
			proxyErr = outcome.err
		}
	}

	if proxyErr != nil {
		return nil, fmt.Errorf("%w; %w", directErr, proxyErr)
	}
	return nil, directErr
}

// startProxyDial returns nil if there is no proxy to try.
func (f *proxyFallback) startProxyDial(ctx context.Context, e endpoint, cfg *Config) <-chan dialOutcome {
	e.proxy = f.proxyFor(e)
	if e.proxy == nil || ctx.Err() != nil {
		return nil
	}

	timeout := handshakeTimeout
	if f.hasReachedAny.Load() {
		timeout = strayProxyTimeout
	}
	return startDial(func() (messageConn, error) {
		if !isValidProxy(e.proxy) {
			return nil, fmt.Errorf("cannot use HTTPS_PROXY or HTTP_PROXY: %w", errInvalidProxy)
		}

		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return dialThroughProxy(ctx, e, cfg)
	})
}

func startDial(dial func() (messageConn, error)) <-chan dialOutcome {
	outcome := make(chan dialOutcome, 1)
	go func() {
		conn, err := dial()
		outcome <- dialOutcome{conn: conn, err: err}
	}()
	return outcome
}

// discardDial waits for a canceled attempt, which may be nil.
func discardDial(attempt <-chan dialOutcome) {
	if attempt == nil {
		return
	}
	if late := <-attempt; late.err == nil {
		late.conn.close()
	}
}
