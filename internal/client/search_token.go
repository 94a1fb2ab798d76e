package client

import (
	"context"
	"errors"
	"sync"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// searchToken provides the token for the attempts of one search. A node that is no better refuses
// before it sends CHALLENGE, so the token is fetched only then. Concurrent attempts share a fetch,
// and a token that arrives too late for its attempt serves the next one.
type searchToken struct {
	client *Client
	ctx    context.Context // ends with the search
	// hello has the method and the authid for HELLO.
	hello *auth.Credentials

	mu     sync.Mutex
	unused *tokenFetch // nil if the next CHALLENGE needs a new token
}

// tokenFetch is one call of Config.GetCredentials.
type tokenFetch struct {
	done        chan struct{} // closed when the other fields are set
	credentials *auth.Credentials
	err         error
}

// newSearchToken returns nil unless a function has provided the token of old.
func newSearchToken(ctx context.Context, old *session) *searchToken {
	c := old.client
	if c.cfg.GetCredentials == nil || old.credentials == nil || old.credentials.Method != auth.MethodTicket {
		return nil
	}
	return &searchToken{client: c, ctx: ctx, hello: old.credentials}
}

// fetch returns the fetch of a token that no node has seen.
func (t *searchToken) fetch() *tokenFetch {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.unused == nil {
		f := &tokenFetch{done: make(chan struct{})}
		t.unused = f
		t.client.goroutines.Go(func() {
			defer close(f.done)
			f.credentials, f.err = t.client.cfg.loginCredentials(t.ctx)
		})
	}
	return t.unused
}

// onLoginEnded discards the result of f, unless the login has ended before a node could check it.
func (t *searchToken) onLoginEnded(f *tokenFetch, err error) {
	_, wasAborted := errors.AsType[*AbortError](err)
	wasChecked := err == nil || (wasAborted && !HasURI(err, wamp.ErrTimeout))

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unused == f && isClosed(f.done) && (wasChecked || f.err != nil) {
		t.unused = nil
	}
}

// await returns the result of the fetch, unless ctx ends first.
func (f *tokenFetch) await(ctx context.Context) (*auth.Credentials, error) {
	select {
	case <-f.done:
		return f.credentials, f.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
