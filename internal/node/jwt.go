//go:build !slim

package node

import (
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/config"
	"kleeblatt/internal/issuers"
)

// tokens is what a node does about JSON Web Tokens while it runs. Once a second it reads the files with their
// keys again. It begins with the first configuration that has tokens.
type tokens struct {
	begin   sync.Once
	issuers atomic.Pointer[issuerSet] // of the configuration in force; nil: no token lets anybody in
}

const tokensEvery = time.Second

type issuerSet = issuers.Set

// open reads the keys of a configuration's issuers. It returns nil if there are none.
func (t *tokens) open(n *Node, cfg *config.Config) (*issuerSet, error) {
	if len(cfg.JWT) == 0 {
		return nil, nil
	}
	if s := t.issuers.Load(); s.OpenedFrom(cfg.JWT) {
		return s, nil
	}
	return issuers.Open(cfg.JWT, issuers.Options{Log: n.log})
}

// genuine reports whether a current issuer has signed a token.
func (t *tokens) genuine(token string) bool { return t.issuers.Load().Signed(token) }

// take puts issuers in force.
func (t *tokens) take(n *Node, s *issuerSet) {
	t.issuers.Store(s)
	if s != nil {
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
		if s := t.issuers.Load(); s != nil {
			switch changed := s.Poll(); {
			case !n.isReady():
			case changed:
				n.web.renew() // it keeps sessions by their tokens
			case s.Confirm():
				n.reviewSessions()
			}
		}
	}
}

// badKeyFiles returns the key files that could not be used when they were last read.
func (t *tokens) badKeyFiles() []alarm.BadFile { return t.issuers.Load().BadFiles() }
