package client

import "context"

// publishVolatile sends a PUBLISH if a session can take it now, and otherwise drops it.
func (c *Client) publishVolatile(ctx context.Context, m *publishMessage) error {
	c.mu.Lock()
	s := c.activeSession
	isPaused := c.publishingResumed != nil
	c.wantsToPublish = true
	c.mu.Unlock()

	if s == nil || isPaused {
		return c.Err()
	}

	// Other routers would pass the option on to subscribers. The options of a volatile publication
	// are not shared.
	m.options.Volatile = s.routerSupportsVolatile
	if err := s.publish(ctx, nil, m); err != ErrNotSent && err != ErrLost {
		return err
	}
	return c.Err()
}
