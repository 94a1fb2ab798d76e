//go:build !slim

package node

import (
	"sync"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/node/issuers"
	"kleeblatt/internal/ops/alarm"
)

// tokenIssuers manages the issuers of JSON Web Tokens and rereads their key files once per second.
// Polling starts with the first configuration that has an issuer.
type tokenIssuers struct {
	startPollingOnce sync.Once
	issuers          issuers.ActiveSet
}

const keyPollInterval = time.Second

type issuerSet = issuers.Set

// loadIssuerKeys reads the keys of a configuration's issuers.
func (t *tokenIssuers) loadIssuerKeys(n *Node, cfg *config.Config) (*issuerSet, error) {
	return t.issuers.Open(cfg.JWT, issuers.Options{Log: n.log, DataDir: n.dataDir})
}

func (t *tokenIssuers) close() {
	if t != nil { // t is nil if the node failed to start
		t.issuers.Close()
	}
}

// hasValidSignature reports whether the JSON Web Token has a valid signature from one of the
// configured issuers.
func (t *tokenIssuers) hasValidSignature(token string) bool {
	return t.issuers.Load().HasSignedToken(token)
}

// setIssuers makes s the current set of token issuers. The first time that s is not empty, it
// starts the goroutine that polls the issuers' keys for changes.
func (t *tokenIssuers) setIssuers(n *Node, s *issuerSet) {
	t.issuers.Replace(s)
	if !s.IsEmpty() {
		t.startPollingOnce.Do(func() { go t.pollKeys(n) })
	}
}

func (t *tokenIssuers) pollKeys(n *Node) {
	ticker := time.NewTicker(keyPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-n.closed:
			return
		case <-ticker.C:
		}

		changed, withdrawn := t.issuers.Load().PollKeyChanges()
		if changed && n.isReady() {
			// The HTTP bridge caches a session per token, and the changed keys may no longer accept
			// that token.
			n.webHandlers.invalidateBridgeSessions()
		}
		if withdrawn && n.isReady() {
			n.recheckSessions()
		}
	}
}

// badKeyFiles returns the key files that could not be used when they were last read.
func (t *tokenIssuers) badKeyFiles() []alarm.UnusableFile { return t.issuers.Load().BadFiles() }

// badKeyURLs returns the key URLs whose last fetch failed.
func (t *tokenIssuers) badKeyURLs() []alarm.FailingKeyURL { return t.issuers.Load().BadURLs() }

// keylessIssuers returns the issuers that have no key at all.
func (t *tokenIssuers) keylessIssuers() []string { return t.issuers.Load().IssuersWithoutKeys() }

// KeyFetchFailures describes the key URLs that the last successful Reload could not fetch.
func (n *Node) KeyFetchFailures() []string {
	return n.authKeys.issuerManager.issuers.Load().ReloadFailures()
}
