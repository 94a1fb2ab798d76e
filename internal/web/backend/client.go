package backend

import (
	"cmp"
	"crypto/x509"
	"log/slog"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/route"
)

// Entry holds the settings of one entry of http_procedures.
type Entry struct {
	Key         route.HTTPProcedureKey
	URL         string
	SigningKeys [][]byte // each key adds a signature
	Headers     map[string]string
	CACerts     []*x509.Certificate // nil selects the system's CAs
	AllowHTTP   bool                // plain HTTP may leave this host

	Timeout          time.Duration // includes the time in the queue
	Concurrency      int
	QueueLength      int
	QueueBytes       int // lowers the limit on the arguments of queued calls, unless it is 0
	MaxResponseBytes int
	ServesAuthorizer bool // a part of Concurrency is reserved for rechecks
	IsPaced          bool // recent responses also limit the router's own calls
}

// Client sends the calls of one node. The zero Client has no entries. Any goroutine may use it, and
// no method waits for a backend.
type Client struct {
	mu        sync.RWMutex
	endpoints map[route.HTTPProcedureKey]*endpoint
	// removed holds the endpoints without an entry that may still have requests in flight.
	removed map[route.HTTPProcedureKey]*endpoint
}

// Configure replaces the entries. Requests in flight finish with their old settings. Queued calls
// use the new ones, or fail if their entry is gone.
func (c *Client) Configure(entries []Entry, log *slog.Logger) {
	c.mu.Lock()
	defer c.mu.Unlock()

	current := make(map[route.HTTPProcedureKey]*endpoint, len(entries))
	for _, entry := range entries {
		e := cmp.Or(c.endpoints[entry.Key], c.removed[entry.Key])
		if e == nil {
			e = newEndpoint(log)
		}
		e.configure(entry)
		current[entry.Key] = e
	}

	removed := map[route.HTTPProcedureKey]*endpoint{}
	for _, previous := range []map[route.HTTPProcedureKey]*endpoint{c.endpoints, c.removed} {
		for key, e := range previous {
			if current[key] == nil && e.retire() > 0 {
				removed[key] = e
			}
		}
	}

	c.endpoints = current
	c.removed = removed
}

// Start begins a call. It sets call.Response and then calls done, exactly once and possibly before
// it returns. done must neither block nor use the Client.
func (c *Client) Start(call *route.HTTPCall, done func()) {
	c.mu.RLock()
	defer c.mu.RUnlock()

	if e := c.endpoints[call.Entry]; e != nil {
		e.start(call, done)
		return
	}

	call.Response = entryRemoved.response(call.Entry.Procedure)
	done()
}

// Cancel removes a call from its queue, or aborts its request. It ignores a call that has ended.
func (c *Client) Cancel(call *route.HTTPCall) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if e := cmp.Or(c.endpoints[call.Entry], c.removed[call.Entry]); e != nil {
		e.cancel(call)
	}
}

// Close aborts all calls, and waits until they have ended.
func (c *Client) Close() {
	c.Configure(nil, nil)

	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, e := range c.removed {
		e.abortRequests()
	}
}

// Describe returns the URL of an entry and its recent failure, if any.
func (c *Client) Describe(key route.HTTPProcedureKey) string {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if e := c.endpoints[key]; e != nil {
		return e.currentHealth().describe(time.Now())
	}
	return entryRemoved.cause
}

// Failure is the latest failure of a backend.
type Failure struct{ URL, Cause string }

// Failures returns the URLs for which a call has just failed, in order.
func (c *Client) Failures() (all []Failure) {
	c.mu.RLock()
	defer c.mu.RUnlock()

	for _, e := range c.endpoints {
		if h := e.currentHealth(); h.hasFailedWithin(time.Now(), failureReportTime) {
			all = append(all, Failure{h.url, h.cause})
		}
	}

	slices.SortFunc(all, func(a, b Failure) int {
		return cmp.Or(cmp.Compare(a.URL, b.URL), cmp.Compare(a.Cause, b.Cause))
	})
	return slices.CompactFunc(all, func(a, b Failure) bool { return a.URL == b.URL })
}
