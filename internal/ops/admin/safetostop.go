package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"kleeblatt/internal/cluster/safety"
)

const (
	// AcceptLackOfCapacityParameter is the query parameter of /safe-to-stop for
	// safety.Options.AcceptLackOfCapacity.
	AcceptLackOfCapacityParameter = "accept-lack-of-capacity"
	// ObstaclesParameter is the query parameter that makes /cluster query all nodes for
	// StatusWithObstacles.Obstacles.
	ObstaclesParameter = "obstacles"

	statusObstaclesTimeout = 2 * time.Second
)

// StopChecker queries all nodes whether one of them can be stopped. Its methods block, and may be
// called from any goroutine.
type StopChecker interface {
	// CheckStop verifies the copies and disks.
	CheckStop(safety.Options) (safety.Verdict, error)
	// ListObstacles returns the obstacles that are known without a commit or transfer.
	ListObstacles() []safety.Finding
}

// StatusWithObstacles is the response of /cluster.
type StatusWithObstacles struct {
	Status
	Obstacles []safety.Finding `json:"obstacles,omitzero"`
}

func (h *handler) reportSafeToStop(params url.Values) (string, error) {
	var o safety.Options
	if params.Has(AcceptLackOfCapacityParameter) {
		accepts, err := strconv.ParseBool(cmp.Or(params.Get(AcceptLackOfCapacityParameter), "true"))
		if err != nil {
			return "", fmt.Errorf("%s must be true or false", AcceptLackOfCapacityParameter)
		}
		o.AcceptLackOfCapacity = accepts
	}

	v, err := h.stopChecker.CheckStop(o)
	switch {
	case err != nil:
		return "", err
	case !v.IsSafe():
		return "", errors.New(v.String())
	}

	lines := []string{
		"It is safe to stop one node: none is absent, and all earlier changes have the copies that the cluster can hold.",
	}
	if v.IsLoneNode {
		lines[0] = "This is the only node, so there is nothing to wait for."
	}
	for _, f := range v.Notes {
		lines = append(lines, "Note: "+f.String()+".")
	}
	return strings.Join(lines, "\n"), nil
}

// obstacleCache lets concurrent requests share one call of StopChecker.ListObstacles.
type obstacleCache struct {
	mu        sync.Mutex
	latest    []safety.Finding
	refreshed chan struct{} // is closed when the running call ends; nil if none is running
}

// knownObstacles returns the current obstacles, or the previous ones if the nodes need longer than
// the timeout.
func (h *handler) knownObstacles(timeout time.Duration) []safety.Finding {
	if h.stopChecker == nil {
		return nil
	}

	c := &h.obstacleCache
	select {
	case <-c.refresh(h.stopChecker):
	case <-time.After(timeout):
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

func (c *obstacleCache) refresh(source StopChecker) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.refreshed == nil {
		c.refreshed = make(chan struct{})
		go func() {
			obstacles := source.ListObstacles()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.latest = emptyIfNil(obstacles)
			close(c.refreshed)
			c.refreshed = nil
		}()
	}
	return c.refreshed
}
