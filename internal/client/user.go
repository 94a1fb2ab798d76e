package client

import (
	"context"
	"fmt"
	"slices"
)

// A token function can return the token of another user, for example after a new sign-in. The
// client then continues as that user, but sends nothing that the application requested as the
// previous one.

// identity is the user as whom a session has joined.
type identity struct {
	authID      string
	isAnonymous bool
}

// UserEpoch counts how often a client's user has changed. A request is sent only in the epoch in
// which it was made.
type UserEpoch uint64

// UserEpoch returns the current epoch.
func (c *Client) UserEpoch() UserEpoch { return UserEpoch(c.userEpoch.Load()) }

// AuthID returns the authid of the current session, or "" if there is none.
func (c *Client) AuthID() string {
	if s := c.currentSession(); s != nil {
		return s.user.authID
	}
	return ""
}

// awaitSessionInEpoch is like awaitSession, but fails if the user has changed since epoch.
func (c *Client) awaitSessionInEpoch(ctx context.Context, epoch UserEpoch) (*session, error) {
	s, err := c.awaitSession(ctx)
	switch {
	case err != nil:
		return nil, err
	case c.isFinishing(): // the session is only for the last publications
		return nil, c.checkOpen()
	case s.userEpoch != epoch:
		return nil, ErrUserChanged
	}
	return s, nil
}

// adoptUser records the user of the new session s, and ends the previous user's requests if it is
// another one. c.mu is held.
func (c *Client) adoptUser(s *session) {
	previous := c.user
	c.user = s.user
	if c.sessionCount > 0 && !previous.isAnonymous && previous.authID != s.user.authID {
		c.userEpoch.Add(1)
		err := fmt.Errorf("%w from %q to %q", ErrUserChanged, previous.authID, s.user.authID)
		c.notifyAfterUnlock(Notice{Kind: UserChanged, URL: s.url, Session: s.id, Name: s.user.authID, Err: err})
		c.dropUserState(s, err)
	}
	s.userEpoch = c.UserEpoch()
}

// dropUserState fails the unconfirmed requests and the memberships with err. Confirmed
// subscriptions and registrations stay, because the router authorizes them again. c.mu is held.
func (c *Client) dropUserState(s *session, err error) {
	c.failPublications(err)
	c.publications.sequenceName = NewSecret()
	c.keptSubscriber.ForgetSessions()

	c.testaments.formers = nil
	for _, former := range c.formerSessions() {
		former.retire()
	}

	for _, sub := range slices.Clone(c.subscriptions) {
		if !sub.wasEverGranted || sub.awaitsHistory() {
			c.dropSubscription(sub).releaseSubscription(sub)
			signalFirstResponse(sub.firstResponse, err)
		}
	}
	for _, reg := range slices.Clone(c.registrations) {
		if !reg.wasEverGranted {
			c.dropRegistrationLocked(reg)
			signalFirstResponse(reg.firstResponse, err)
		}
	}
	for _, r := range slices.Clone(c.rooms) {
		r.end(s, err)
	}
}
