package client

// NoticeKind says what a Notice is about.
type NoticeKind uint8

const (
	Connected  NoticeKind = iota + 1 // URL, Session
	Lost                             // URL, Err: the session ended; the client dials again unless it is closed or Once
	Unreached                        // URL, Err: dialing failed
	Subscribed                       // Name, URL: also after a reconnect
	Registered                       // Name, URL: also after a reconnect
	Refused                          // Name, URL, Err: a request was refused and will be retried
	Revoked                          // Name, URL, Err: the router has revoked it, or refused it for good after a reconnect
	Continued                        // URL, Session, From, Late, Pending, Gaps, Missing: a new session is restored, or (From is "") there is a gap
	SignedOut                        // Err: the client has ended; no notice follows
	Advisory                         // URL, Session, Gaps: gaps outside of a reconnect that are all Complete
)

// Notice is one event of a client's life.
type Notice struct {
	Kind    NoticeKind
	URL     string
	Session uint64
	Name    string // topic or procedure
	Err     error

	From    string // the URL at which the client was before
	Late    int    // events of kept topics that were replayed
	Pending bool   // some node is not accounted for yet: its events or a gap follow later
	Gaps    []Gap
	Missing []string // the topics of the gaps that are not Complete, sorted
}

func (c *Client) notify(n Notice) {
	if c.cfg.Notify != nil && c.cfg.InOrder {
		c.queue.note(func() { c.cfg.Notify(n) })
		return
	}
	c.notifyNow(n)
}

// notifyLater is notify with c.mu held; unlock delivers the notice.
func (c *Client) notifyLater(n Notice) { c.later(func() { c.notify(n) }) }

func (c *Client) notifyNow(n Notice) {
	if c.cfg.Notify == nil {
		return
	}
	c.noticeMu.Lock()
	defer c.noticeMu.Unlock()
	c.cfg.Notify(n)
}

// InOrder has the dispatcher run a notice of the user's own, behind all that has happened before. It does not wait.
func (c *Client) InOrder(notice func()) { c.queue.note(notice) }
