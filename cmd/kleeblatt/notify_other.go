//go:build !linux || portable

package main

import (
	"context"

	"kleeblatt/internal/node"
)

// reportToSystemd does nothing, because only Linux has systemd.
func reportToSystemd(context.Context, *node.Node) (flush func()) { return func() {} }

func notifySystemdOfReload(*node.Node) (done func()) { return func() {} }
