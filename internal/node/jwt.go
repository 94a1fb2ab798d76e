//go:build !slim

package node

import (
	"sync"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/config"
	"kleeblatt/internal/issuers"
)

// tokens is what a node does about JSON Web Tokens while it runs. Once a second it reads the files with their
// keys again. It begins with the first configuration that has tokens.
type tokens struct {
	begin   sync.Once
	issuers issuers.Current
}

const tokensEvery = time.Second

type issuerSet = issuers.Set

// open reads the keys of a configuration's issuers.
func (t *tokens) open(n *Node, cfg *config.Config) (*issuerSet, error) {
	return t.issuers.Open(cfg.JWT, issuers.Options{Log: n.log, Data: n.data})
}

func (t *tokens) close() {
	if t != nil { // nil if the node failed to start
		t.issuers.Close()
	}
}

// genuine reports whether a current issuer has signed a token.
func (t *tokens) genuine(token string) bool { return t.issuers.Load().Signed(token) }

// take puts issuers in force.
func (t *tokens) take(n *Node, s *issuerSet) {
	t.issuers.Replace(s)
	if !s.Empty() {
		t.begin.Do(func() { go t.run(n) })
	}
}

func (t *tokens) run(n *Node) {
	look := time.NewTicker(tokensEvery)
	defer look.Stop()
	for {
		select {
		case <-n.closed:
			return
		case <-look.C:
		}
		changed, withdrawn := t.issuers.Load().Poll()
		if changed && n.isReady() {
			n.web.renew() // it keeps sessions by their tokens
		}
		if withdrawn && n.isReady() {
			n.reviewSessions()
		}
	}
}

// badKeyFiles returns the key files that could not be used when they were last read.
func (t *tokens) badKeyFiles() []alarm.BadFile { return t.issuers.Load().BadFiles() }

// badKeyURLs returns the key URLs whose last fetch failed.
func (t *tokens) badKeyURLs() []alarm.BadURL { return t.issuers.Load().BadURLs() }

// keylessIssuers returns the issuers that have no key at all.
func (t *tokens) keylessIssuers() []string { return t.issuers.Load().Keyless() }

// KeyFetchFailures describes the key URLs that the last successful Reload could not fetch.
func (n *Node) KeyFetchFailures() []string { return n.keys.tokens.issuers.Load().ReloadFailures() }
