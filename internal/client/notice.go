package client

// NoticeKind identifies the kind of a Notice. The comment of each kind starts with the fields that
// it sets.
type NoticeKind uint8

const (
	Connected NoticeKind = iota + 1 // URL, Session: a session has been established
	// URL, Err: the session ended; the client reconnects unless it is closed or has
	// Config.NoReconnect. It also follows the Connected of a planned move if the testaments could
	// not be moved, and Connected is then repeated
	Lost
	Unreached // URL, Err: dialing failed
	// Name, URL: a subscription has been established, for the first time or after a reconnect
	Subscribed
	// Name, URL: a registration has been established, for the first time or after a reconnect
	Registered
	Refused // Name, URL, Err: a request was refused and will be retried
	// Name, URL, Err: the router has revoked a subscription or registration, or permanently refused
	// it after a reconnect
	Revoked
	// URL, Session, From, Late, Pending, Gaps, Missing: a new session has restored all
	// subscriptions and registrations; or, if From is "", events may have been missed without a
	// reconnect
	Continued
	SignedOut // Err: the client has ended; no notice follows
	// URL, Session, Gaps: kept subscriptions may have missed events without a reconnect, but only
	// events of unacknowledged publications
	Advisory
	UserChanged // URL, Session, Name, Err: the new session has another authid, which is in Name
)

// Notice reports a change in the client's connection, subscriptions or registrations.
type Notice struct {
	Kind    NoticeKind
	URL     string
	Session uint64
	Name    string // the topic or procedure that the notice is about
	Err     error

	ShortSessionCount  int    // for Lost: how many sessions in a row have ended soon after they began
	PreviousURL        string // the URL of the previous session
	ReplayedEventCount int    // the number of events of kept subscriptions that the router replayed
	ReplayPending      bool   // some node has not replayed its events yet; they or a gap notice follow later
	Gaps               []Gap
	// the sorted topics that may have missed acknowledged publications (Gap.Complete is false)
	TopicsWithGaps []string
}

// notify delivers a notice. The caller does not hold c.mu.
func (c *Client) notify(n Notice) {
	if n.Kind == Lost || n.Kind == UserChanged || (n.Kind == Continued && n.PreviousURL != "") {
		c.mu.Lock()
		c.notifyWatchers(n)
		c.mu.Unlock()
	}

	if c.cfg.Notify != nil && c.cfg.NotifyInOrder {
		c.QueueCallback(func() { c.cfg.Notify(n) })
		return
	}
	c.notifyNow(n)
}

type watcher struct{ onNotice func(Notice) }

// Watch calls onNotice on the event handlers' goroutine until stop is called. It gets Lost,
// Continued after a reconnect, and UserChanged. It also gets Unreached while no URL accepts the
// client, and Connected for each new session.
func (c *Client) Watch(onNotice func(Notice)) (stop func()) {
	w := &watcher{onNotice}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.watchers[w] = struct{}{}
	if err := c.connectErr; err != nil {
		c.QueueCallback(func() { onNotice(Notice{Kind: Unreached, Err: err}) })
	}

	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, w)
	}
}

// notifyWatchers queues a notice for the callers of Watch. c.mu is held.
func (c *Client) notifyWatchers(n Notice) {
	for w := range c.watchers {
		c.QueueCallback(func() { w.onNotice(n) })
	}
}

// reportConnectFailure records that no URL has accepted the client, unless a draining node still
// serves it.
func (c *Client) reportConnectFailure(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && c.activeSession == nil {
		c.connectErr = err
		c.notifyWatchers(Notice{Kind: Unreached, Err: err})
	}
}

// notifyAfterUnlock schedules a notice, which Client.unlockAndRunDeferred delivers after it has
// released c.mu. The caller holds c.mu.
func (c *Client) notifyAfterUnlock(n Notice) { c.afterUnlock(func() { c.notify(n) }) }

func (c *Client) notifyNow(n Notice) {
	if c.cfg.Notify == nil {
		return
	}
	c.noticeMu.Lock()
	defer c.noticeMu.Unlock()
	c.cfg.Notify(n)
}
