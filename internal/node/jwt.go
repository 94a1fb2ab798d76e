//go:build !slim

package node

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/alarm"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// tokens is what a node does about JSON Web Tokens while it runs. Once a second it reads the files with their
// keys again, and ends the sessions whose tokens have expired. It begins with the first configuration that has
// tokens.
type tokens struct {
	begin  sync.Once
	issuer atomic.Pointer[issuer] // of the configuration in force; nil: no token lets anybody in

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

// issuer is who issues the tokens, with the keys of now.
type issuer struct {
	cfg     *config.JWT
	keys    atomic.Pointer[[]auth.TokenKey]
	tokens  *auth.Tokens
	files   *keyFiles
	signers signers
}

// newIssuer reads the keys; it is nil if the configuration has no tokens.
func (t *tokens) newIssuer(cfg *config.Config) (*issuer, error) {
	if cfg.JWT == nil {
		return nil, nil
	}
	if i := t.issuer.Load(); i != nil && i.cfg == cfg.JWT { // only certificates are new
		return i, nil
	}
	files, err := openKeyFiles(cfg.JWT)
	if err != nil {
		return nil, err
	}
	i := &issuer{cfg: cfg.JWT, files: files}
	i.signers.update(files.keys())
	i.keys.Store(new(files.keys()))
	i.tokens = &auth.Tokens{
		Judge: auth.NewJudge(&i.cfg.Rules, func() []auth.TokenKey { return *i.keys.Load() }, time.Now),
		Let:   t.let,
		Rules: &i.cfg.Rules, Trusts: i.signers.trusts,
	}
	return i, nil
}

// of are the tokens that count in a realm.
func (i *issuer) of(realm string) *auth.Tokens {
	if i == nil || !i.cfg.For(realm) {
		return nil
	}
	return i.tokens
}

// genuine reports whether the current issuer has signed a token.
func (t *tokens) genuine(token string) bool {
	i := t.issuer.Load()
	if i == nil {
		return false
	}
	_, _, err := i.tokens.Judge(token)
	return auth.Genuine(err)
}

// take puts an issuer in force.
func (t *tokens) take(n *Node, i *issuer) {
	t.issuer.Store(i)
	if i != nil {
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
		if i := t.issuer.Load(); i != nil {
			switch changed := i.renew(n.log); {
			case !n.isReady():
			case changed:
				n.web.renew() // it keeps sessions by their tokens
			case i.signers.confirm():
				n.reviewSessions()
			}
		}
		t.end(n)
	}
}

// renew reads the key files again and reports whether the keys have changed.
func (i *issuer) renew(log *slog.Logger) (changed bool) {
	if !i.files.reread(log) {
		return false
	}
	keys := i.files.keys()
	i.signers.update(keys)
	i.keys.Store(&keys)
	log.Info("loaded new JSON Web Token keys", "keys", len(keys))
	return true
}

// badKeyFiles returns the key files that could not be used when they were last read.
func (t *tokens) badKeyFiles() []alarm.BadFile {
	if i := t.issuer.Load(); i != nil {
		return i.files.bad()
	}
	return nil
}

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
