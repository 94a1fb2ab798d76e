//go:build !slim

package node

import (
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/config"
	"kleeblatt/internal/issuers"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// tokens is what a node does about JSON Web Tokens while it runs. Once a second it reads the files with their
// keys again, and ends the sessions whose tokens have expired. It begins with the first configuration that has
// tokens.
type tokens struct {
	begin   sync.Once
	issuers atomic.Pointer[issuerSet] // of the configuration in force; nil: no token lets anybody in

	mu   sync.Mutex // guards what is below
	due  [tokenLooks][]bearer
	turn int // which of due comes next
}

// bearer is a session that ends with its token.
type bearer struct {
	session uint64
	ends    time.Time
}

const (
	tokensEvery = time.Second
	// tokenLooks is after how many of these looks a session is looked for again: one that has left is then
	// forgotten, however long its token is valid.
	tokenLooks = 60
)

type issuerSet = issuers.Set

// open reads the keys of a configuration's issuers. It returns nil if there are none.
func (t *tokens) open(n *Node, cfg *config.Config) (*issuerSet, error) {
	if len(cfg.JWT) == 0 {
		return nil, nil
	}
	if s := t.issuers.Load(); s.OpenedFrom(cfg.JWT) {
		return s, nil
	}
	return issuers.Open(cfg.JWT, issuers.Options{Log: n.log, Let: t.let})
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
		t.end(n)
	}
}

// badKeyFiles returns the key files that could not be used when they were last read.
func (t *tokens) badKeyFiles() []alarm.BadFile { return t.issuers.Load().BadFiles() }

// let is called on the loop of the client that has shown a token.
func (t *tokens) let(session uint64, ends time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.await(bearer{session, ends})
}

// await notes when to look at a session, under mu: when its token has expired, but after tokenLooks at the
// latest.
func (t *tokens) await(b bearer) {
	looks := min(max(int(time.Until(b.ends)/tokensEvery), 0), tokenLooks-1)
	at := (t.turn + looks) % tokenLooks
	t.due[at] = append(t.due[at], b)
}

// end ends the sessions whose time is over, and forgets those that have left.
func (t *tokens) end(n *Node) {
	t.mu.Lock()
	due := t.due[t.turn]
	t.due[t.turn] = nil
	t.turn = (t.turn + 1) % tokenLooks
	t.mu.Unlock()
	if len(due) == 0 {
		return
	}
	now := time.Now()
	var stay []bearer
	for _, h := range n.executors {
		h.wait(func() {
			for _, b := range due {
				if _, _, open := h.worker.Connection(b.session); open {
					stay = append(stay, b)
				}
			}
		})
	}
	for _, b := range stay {
		if b.ends.After(now) {
			t.mu.Lock()
			t.await(b)
			t.mu.Unlock()
			continue
		}
		n.executorOf(b.session).post(worker.Input{
			Kind: worker.InKill, Session: b.session, Err: wamp.CloseKilled,
			Text: "the token has expired: join again with a new one",
		})
	}
}
