//go:build !slim

package jwks

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/store/datadir"
)

const (
	// minRefreshInterval is the minimum time between two fetches that RequestRefresh causes. It is
	// shorter than the time that a login waits for keys by default. A flood of forged tokens can
	// therefore delay the first login with a new key, but cannot make it fail.
	minRefreshInterval = 3 * time.Second
	// The delay after a failed fetch doubles between these limits.
	minRetryDelay, maxRetryDelay = time.Second, time.Minute
)

// Config specifies a Source.
type Config struct {
	Issuer         string         // the issuer's configured iss claim; may be "" unless IsDiscoveryURL is set
	URL            string         // the URL to fetch, which must have passed CheckURL
	IsDiscoveryURL bool           // true if URL points to an OpenID Connect discovery document instead of the keys
	RootCAs        *x509.CertPool // the CAs that are trusted for HTTPS; nil for those of the system
	FetchInterval  time.Duration  // the time between periodic fetches

	DataDir       *datadir.Dir
	Log           *slog.Logger
	OnKeysChanged func() // called after the keys have changed, and before RequestRefresh reports the fetch as done
}

// Source holds the keys at one URL. Fetch and Run belong to one goroutine at a time. The other
// methods are safe for concurrent use, and never wait for I/O.
type Source struct {
	Config
	// replaces the network dialer in tests; otherwise nil
	dial       func(ctx context.Context, network, address string) (net.Conn, error)
	wakeSignal chan struct{}

	nextFetch            time.Time // the time of the next periodic fetch or retry
	retryDelay           time.Duration
	savedDocument        []byte // the key document that is currently saved in the data directory
	saveFailed           bool
	savedHasWithdrawnKey bool // true if the saved key document may contain a key that the issuer has withdrawn

	mu           sync.Mutex
	currentKeys  *keySet // the current keys; never nil, but empty until a key document is loaded
	lastFetchErr error   // the error of the last fetch, or nil
	// pausedUntil is the end of the pause that the server last requested with Retry-After. Run
	// waits until then, but Fetch does not.
	pausedUntil time.Time
	// Fetches are numbered from 1. These are the numbers of the latest fetch that RequestRefresh
	// has requested, the latest that has started, the latest that has finished, and the latest that
	// has succeeded.
	requestedFetchNumber, startedFetchNumber, finishedFetchNumber, successfulFetchNumber uint64
}

// New returns a source with the last known keys: those of previous, which may be nil, or else those
// in the data directory.
func New(c Config, previous *Source) *Source {
	s := &Source{Config: c, wakeSignal: make(chan struct{}, 1), currentKeys: &keySet{}}
	if previous != nil {
		s.currentKeys = previous.currentKeySet()
		return s
	}

	text, err := c.DataDir.KeySet(c.ID())
	if text != nil {
		var set *keySet
		set, err = parseKeySet(text)
		if err == nil {
			s.currentKeys = set
			s.savedDocument = text
		}
	}
	if err != nil {
		c.Log.Warn("ignoring the saved JSON Web Token keys, which the next fetch replaces",
			"url", redactURL(c.URL), "why", err)
	}
	return s
}

// ID returns the identifier of the source's key set, which stays the same across reloads and
// restarts.
func (c *Config) ID() datadir.KeySetID { return datadir.KeySetID{Issuer: c.Issuer, URL: c.URL} }

func (s *Source) currentKeySet() *keySet {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.currentKeys
}

// Keys returns the last usable keys. The caller must not modify them.
func (s *Source) Keys() []auth.TokenKey { return s.currentKeySet().keys }

// HasFinishedFetch reports whether a fetch has ended, with any result.
func (s *Source) HasFinishedFetch() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finishedFetchNumber > 0
}

// LastFetchError returns the URL as it may be logged, and the error of the last fetch or nil.
func (s *Source) LastFetchError() (url string, err error) {
	s.mu.Lock()
	err = s.lastFetchErr
	s.mu.Unlock()
	return redactURL(s.URL), err
}

// RequestRefresh requests a fetch of the keys, and returns a function that reports the state of
// that fetch. A fetch that is already running does not satisfy the request, because it may have
// started before the issuer published the new key. All requests that arrive before the next fetch
// starts share that fetch.
func (s *Source) RequestRefresh() func() auth.RefreshState {
	s.mu.Lock()
	fetchNumber := s.startedFetchNumber + 1
	s.requestedFetchNumber = fetchNumber
	s.mu.Unlock()

	select {
	case s.wakeSignal <- struct{}{}:
	default:
	}

	return func() auth.RefreshState {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case s.successfulFetchNumber >= fetchNumber:
			return auth.RefreshDone
		case s.finishedFetchNumber >= fetchNumber, time.Until(s.pausedUntil) > minRefreshInterval:
			// In the second case, a login would time out before the server's Retry-After pause
			// ends.
			return auth.RefreshFailed
		}
		return auth.RefreshPending
	}
}

// Run keeps the keys current until ctx is done. It starts with a fetch, unless Fetch has been
// called.
func (s *Source) Run(ctx context.Context) {
	var nextRequest time.Time // the earliest time for the next fetch that RequestRefresh requests
	for ctx.Err() == nil {
		s.mu.Lock()
		requested := s.requestedFetchNumber > s.startedFetchNumber
		pausedUntil := s.pausedUntil
		s.mu.Unlock()

		at := s.nextFetch
		if requested && nextRequest.Before(at) {
			at = nextRequest
		}
		if wait := max(time.Until(at), time.Until(pausedUntil)); wait > 0 {
			select {
			case <-ctx.Done():
			case <-s.wakeSignal:
			case <-time.After(wait):
			}
			continue
		}

		if requested {
			nextRequest = time.Now().Add(minRefreshInterval)
		}
		s.Fetch(ctx)
	}
}

// Fetch fetches the keys once, and saves them in the data directory.
func (s *Source) Fetch(ctx context.Context) {
	s.mu.Lock()
	s.startedFetchNumber++
	s.mu.Unlock()

	set, err := s.downloadKeys(ctx)
	if err == nil {
		s.replaceKeySet(set)
		s.retryDelay = 0
		// The jitter spreads out the fetches of nodes that started together.
		s.nextFetch = time.Now().Add(s.FetchInterval - rand.N(s.FetchInterval/10+1))
	} else {
		s.retryDelay = min(max(2*s.retryDelay, minRetryDelay), maxRetryDelay, s.FetchInterval)
		s.nextFetch = time.Now().Add(s.retryDelay)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastFetchErr = err
	s.finishedFetchNumber = s.startedFetchNumber
	if err == nil {
		s.successfulFetchNumber = s.startedFetchNumber
	}
	s.pausedUntil = time.Time{}
	if status, ok := errors.AsType[*statusError](err); ok {
		s.pausedUntil = time.Now().Add(status.retryAfter)
	}
}

func (s *Source) replaceKeySet(set *keySet) {
	s.mu.Lock()
	old := s.currentKeys
	s.currentKeys = set
	s.mu.Unlock()

	if !reflect.DeepEqual(set.warnings, old.warnings) {
		for _, w := range set.warnings {
			s.Log.Warn("ignoring an unusable JSON Web Token key", "url", redactURL(s.URL), "why", w)
		}
	}

	s.savedHasWithdrawnKey = s.savedHasWithdrawnKey || lacksOldKey(set.keys, old.keys)
	s.saveKeyDocument(set.document)

	if reflect.DeepEqual(set.keys, old.keys) {
		return
	}
	if len(set.keys) == 0 {
		s.Log.Warn("the issuer has withdrawn all JSON Web Token keys at this URL", "url", redactURL(s.URL))
	} else {
		s.Log.Info("fetched new JSON Web Token keys", "url", redactURL(s.URL), "keys", len(set.keys))
	}
	s.OnKeysChanged()
}

// lacksOldKey reports whether keys lacks one of the old keys.
func lacksOldKey(keys, old []auth.TokenKey) bool {
	return slices.ContainsFunc(old, func(o auth.TokenKey) bool {
		return !slices.ContainsFunc(keys, func(k auth.TokenKey) bool { return reflect.DeepEqual(k.Key, o.Key) })
	})
}

// saveKeyDocument writes the key document to the data directory if it has changed. After an error,
// the next fetch tries again. If the saved document contains a withdrawn key and cannot be
// replaced, for example on a full disk, it is deleted, so that a restart does not bring that key
// back.
func (s *Source) saveKeyDocument(text []byte) {
	if bytes.Equal(text, s.savedDocument) {
		s.savedHasWithdrawnKey = false
		return
	}

	err := s.DataDir.SaveKeySet(s.ID(), text)
	if err == nil {
		s.savedDocument = text
		s.savedHasWithdrawnKey = false
	} else if s.savedHasWithdrawnKey && s.DataDir.RemoveKeySet(s.ID()) == nil {
		s.savedDocument = nil
		s.savedHasWithdrawnKey = false
	}

	if err != nil && !s.saveFailed {
		s.Log.Warn("cannot save the JSON Web Token keys, "+
			"so after a restart the node has none or older ones until the issuer responds",
			"url", redactURL(s.URL), "why", err)
	}
	s.saveFailed = err != nil
}
