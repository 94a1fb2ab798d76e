//go:build linux

package clients

import (
	"testing"

	"kleeblatt/internal/testing/e2e/internal/patterns"
)

// TestApplicationPatterns checks that code which is right on one node is right on three.
func TestApplicationPatterns(t *testing.T) {
	t.Parallel()
	clients := []patterns.Client{patterns.Go, patterns.JavaScript, patterns.Python, patterns.HTTP}

	t.Run("one node", func(t *testing.T) { patterns.OneNode(t).Play(t, clients...) })
	t.Run("three nodes", func(t *testing.T) { patterns.BehindProxy(t).Play(t, clients...) })
}
