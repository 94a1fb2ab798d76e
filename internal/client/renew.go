package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// tokenRenewalLeadTime is how long before a long-lived token expires the client starts to renew
	// it.
	tokenRenewalLeadTime = time.Minute
	// minRenewDelay prevents the client from exceeding the router's rate limit for renewals.
	minRenewDelay = 100 * time.Millisecond
	// refreshGatherTime is the time within which calls of RefreshToken share one fetch.
	refreshGatherTime = 50 * time.Millisecond
	// refreshInterval is the shortest time between two fetches for RefreshToken.
	refreshInterval = time.Second
)

// renewDelay returns the pause before the next attempt to renew a token that expires after
// remaining. Close to the expiry, the pause is half of the remaining time, which suits short-lived
// tokens and allows about ten attempts.
func renewDelay(remaining time.Duration) time.Duration {
	return max(remaining-tokenRenewalLeadTime, remaining/2, minRenewDelay)
}

func millisToDuration(n uint64) time.Duration {
	return time.Duration(min(n, math.MaxUint32)) * time.Millisecond
}

// startTokenRenewal renews the session's token in the background until stop is called. It does
// nothing unless WELCOME has announced an expiry.
func (s *session) startTokenRenewal() (stop func()) {
	c := s.client
	if !s.renewsToken() {
		return func() {}
	}
	ctx, stop := context.WithCancel(c.ctx)
	c.goroutines.Go(func() { s.renewLoop(ctx) })
	return stop
}

func (s *session) renewsToken() bool {
	return s.tokenExpiresAt != 0 && s.client.cfg.GetCredentials != nil && s.credentials != nil
}

// HasFixedToken reports whether the client has no token function, or a session that cannot be
// renewed.
func (c *Client) HasFixedToken() bool {
	s := c.currentSession()
	return c.cfg.GetCredentials == nil || (s != nil && !s.renewsToken())
}

// RefreshToken tries a token that is fetched after this call. It returns nil when the router has
// accepted or refused one, and ErrLost if the session has ended.
func (c *Client) RefreshToken(ctx context.Context) error {
	s := c.currentSession()
	if s == nil || !s.renewsToken() {
		return ErrLost
	}

	outcome := make(chan error, 1)
	for requests := s.refreshRequests; ; requests = nil {
		select {
		case requests <- outcome:
		case err := <-outcome:
			if c.currentSession() != s { // the token of another session may be older than this call
				return ErrLost
			}
			return err
		case <-s.endedSignal:
			return ErrLost
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// A renewal replaces the token of one session. One attempt runs at a time, so that an older token
// never replaces a newer one.
type renewal struct {
	session   *session
	token     auth.Secret
	expiresAt time.Duration
}

func (s *session) renewLoop(ctx context.Context) {
	c := s.client
	r := renewal{s, s.credentials.Secret, s.tokenExpiresAt}
	var waiters []chan<- error
	var nextRefreshAt time.Duration
	timer := time.NewTimer(renewDelay(r.expiresAt - c.now()))
	defer timer.Stop()

	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case waiter := <-s.refreshRequests:
			if len(waiters) == 0 {
				timer.Reset(max(refreshGatherTime, nextRefreshAt-c.now()))
			}
			waiters = append(waiters, waiter)
		case <-timer.C:
			if len(waiters) > 0 {
				nextRefreshAt = c.now() + refreshInterval
			}

			err := r.attempt(ctx)
			for _, waiter := range waiters {
				waiter <- err
			}
			waiters = nil

			if remaining := r.expiresAt - c.now(); remaining > 0 {
				timer.Reset(renewDelay(remaining))
			}
		}
	}
}

// attempt fetches a token and sends it. It returns an error if the router has neither accepted nor
// refused one.
func (r *renewal) attempt(ctx context.Context) error {
	s := r.session
	c := r.session.client
	isRefused := false
	proof, err := c.cfg.loginCredentials(ctx)
	if err == nil && proof != nil && proof.Secret != r.token {
		var until time.Duration
		until, err = s.renewToken(ctx, proof.Secret)
		if err == nil {
			r.token = proof.Secret
			r.expiresAt = until
		}
		isRefused = URIOf(err) != "" && !resume.IsTransientError(URIOf(err))
	}

	switch {
	case ctx.Err() != nil || s.hasEnded():
		return ErrLost
	case errors.Is(err, ErrSignedOut):
		c.cancel(err)
	case err != nil:
		c.notify(Notice{Kind: Refused, URL: s.url, Name: wamp.ProcedureRenew, Err: err})
	}

	if isRefused {
		return nil
	}
	return err
}

// renewToken sends a new token, and returns the new expiry on the client's clock.
func (s *session) renewToken(ctx context.Context, token auth.Secret) (expires time.Duration, err error) {
	sent := s.client.now()
	r := newResponse()
	var result any
	_, p := codec.AppendPayload(nil, s.serializer, []any{string(token)}, nil)

	_, err = s.sendRequest(ctx, func(m *codec.Message, err error) bool {
		if err == nil {
			if args, _ := codec.ReadPayload(s.serializer, m.Payload); len(args) > 0 {
				result = args[0]
			}
		}
		return r.complete(m, err)
	}, func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, s.serializer, request, &codec.CallOptions{}, wamp.ProcedureRenew, p)
	})
	if err == nil {
		_, err = s.client.awaitResponse(ctx, r)
	}
	if err != nil {
		return 0, err
	}

	dict, _ := result.(codec.Dict)
	for _, pair := range dict {
		if ms, ok := pair.Value.(uint64); ok && pair.Key == "expires_in" {
			return sent + millisToDuration(ms), nil
		}
	}
	return 0, fmt.Errorf("the result of %s has no expires_in", wamp.ProcedureRenew)
}
