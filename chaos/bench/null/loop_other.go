//go:build !linux

package null

import (
	"context"
	"errors"
)

// Router is available only on Linux.
type Router struct{}

// Listen returns an error, because the router needs Linux.
func Listen(string) (*Router, error) { return nil, errors.New("the null router needs Linux (epoll)") }

// URL returns "".
func (*Router) URL() string { return "" }

// Serve does nothing.
func (*Router) Serve(context.Context) error { return nil }
