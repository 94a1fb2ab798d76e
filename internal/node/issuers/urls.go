//go:build !slim

package issuers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/node/issuers/jwks"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/store/datadir"
)

// reloadFetchTimeout limits how long a configuration reload waits for the issuers' keys to be
// fetched.
const reloadFetchTimeout = 3 * time.Second

// addSource makes issuer i use the keys at url. Configured issuers that differ only in their realms
// or rules share one jwks.Source.
func (s *Set) addSource(i *issuer, url string, discovery bool, previous *Set) {
	u := &i.cfg.URLs
	c := jwks.Config{
		Issuer:         i.cfg.Rules.Issuer,
		URL:            url,
		IsDiscoveryURL: discovery,
		RootCAs:        u.RootCAs,
		FetchInterval:  u.Refresh,
		DataDir:        s.DataDir,
		Log:            s.Log,
	}

	source := s.findSource(func(x *jwks.Source) bool {
		return x.ID() == c.ID() && x.IsDiscoveryURL == discovery && x.FetchInterval == c.FetchInterval &&
			x.RootCAs.Equal(c.RootCAs)
	})
	if source == nil {
		c.OnKeysChanged = func() {
			for _, i := range s.issuers {
				if slices.Contains(i.keySources, source) {
					i.publishKeys()
				}
			}
		}
		source = jwks.New(c, previous.findSource(func(x *jwks.Source) bool { return x.ID() == c.ID() }))
		s.keySources = append(s.keySources, source)
	}

	i.keySources = append(i.keySources, source)
}

func (s *Set) findSource(match func(*jwks.Source) bool) *jwks.Source {
	if s != nil {
		if n := slices.IndexFunc(s.keySources, match); n >= 0 {
			return s.keySources[n]
		}
	}
	return nil
}

// fetchAll fetches all URLs once, in parallel, even those whose server has requested a pause.
func (s *Set) fetchAll() {
	ctx, cancel := context.WithTimeout(context.Background(), reloadFetchTimeout)
	defer cancel()

	var fetches sync.WaitGroup
	for _, source := range s.keySources {
		fetches.Go(func() { source.Fetch(ctx) })
	}
	fetches.Wait()

	for _, source := range s.keySources {
		_, err := source.LastFetchError()
		if err == nil {
			continue
		}

		consequence := "The issuer's old keys are still valid"
		if len(source.Keys()) == 0 {
			consequence = "The node has no keys from this URL"
		}
		if text := fmt.Sprintf("%v. %s.", err, consequence); !slices.Contains(s.reloadFailures, text) {
			s.reloadFailures = append(s.reloadFailures, text)
		}
	}
}

// ReloadFailures returns a message for each key URL that could not be fetched when a reload opened
// this Set. The message also states the consequence.
func (s *Set) ReloadFailures() []string { return s.reloadFailures }

// IssuersWithoutKeys returns the names of the issuers that have key URLs but no key at all. It
// omits an issuer until the first fetch of each of its URLs has ended.
func (s *Set) IssuersWithoutKeys() (names []string) {
	if s == nil {
		return nil
	}
	for _, i := range s.issuers {
		firstFetchPending := slices.ContainsFunc(i.keySources, func(source *jwks.Source) bool {
			return !source.HasFinishedFetch()
		})
		if firstFetchPending || len(i.keySources) == 0 || len(*i.keys.Load()) > 0 {
			continue
		}

		url, _ := i.keySources[0].LastFetchError()
		if name := cmp.Or(i.cfg.Rules.Issuer, url); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// requestKeyRefresh implements auth.Verifier.RefreshKeys.
func (i *issuer) requestKeyRefresh() func() auth.RefreshState {
	var requests []func() auth.RefreshState
	for _, source := range i.keySources {
		requests = append(requests, source.RequestRefresh())
	}
	return func() (all auth.RefreshState) {
		for _, state := range requests {
			all = max(all, state())
		}
		return all
	}
}

// BadURLs returns the URLs whose last fetch failed.
func (s *Set) BadURLs() (bad []alarm.FailingKeyURL) {
	if s == nil {
		return nil
	}
	for _, source := range s.keySources {
		url, err := source.LastFetchError()
		if err != nil && !slices.ContainsFunc(bad, func(b alarm.FailingKeyURL) bool { return b.URL == url }) {
			bad = append(bad, alarm.FailingKeyURL{URL: url, Reason: err.Error(), HasKeys: len(source.Keys()) > 0})
		}
	}
	return bad
}

// ActiveSet holds the active Set, and fetches its key URLs in the background. The zero value holds
// no Set. It is safe for concurrent use.
type ActiveSet struct {
	set atomic.Pointer[Set]

	mu              sync.Mutex // guards the fields below
	isClosed        bool
	cancel          context.CancelFunc // stops the background fetches; nil until they first start
	fetchGoroutines sync.WaitGroup
}

// Load returns the active Set, or nil before the first Replace.
func (a *ActiveSet) Load() *Set { return a.set.Load() }

// Open creates the Set for a configuration's issuers, which the caller then passes to Replace. Each
// issuer starts with the last known keys of its URLs.
//
// At startup Open does not wait for the network, because a login waits for missing keys. For a
// reload it fetches all URLs first, so that open sessions are checked against the current keys,
// even if a URL has changed.
func (a *ActiveSet) Open(issuerConfigs []config.JWT, o Options) (*Set, error) {
	previous := a.Load()
	if previous.wasOpenedFrom(issuerConfigs) {
		return previous, nil
	}

	s, err := openSet(issuerConfigs, o, previous)
	if err == nil && previous != nil {
		s.fetchAll()
	}
	return s, err
}

// Replace makes s, a result of Open, the active Set, and starts fetching its key URLs in the
// background.
func (a *ActiveSet) Replace(s *Set) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.set.Swap(s) == s || a.isClosed {
		return
	}

	a.stopFetching()
	var ctx context.Context
	ctx, a.cancel = context.WithCancel(context.Background())

	var ids []datadir.KeySetID
	for _, source := range s.keySources {
		ids = append(ids, source.ID())
		a.fetchGoroutines.Go(func() { source.Run(ctx) })
	}

	s.DataDir.RemoveKeySetsExcept(ids)
}

// Close stops the background fetches, and waits for their goroutines to end.
func (a *ActiveSet) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isClosed = true
	a.stopFetching()
}

func (a *ActiveSet) stopFetching() {
	if a.cancel != nil {
		a.cancel()
		a.fetchGoroutines.Wait()
	}
}
