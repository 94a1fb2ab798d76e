//go:build !linux || portable

package main

import (
	"context"
	"time"

	"kleeblatt/internal/node"
)

// systemdReporter does nothing, because only Linux has systemd.
type systemdReporter struct{}

func newSystemdReporter(*node.Node, time.Duration) *systemdReporter { return &systemdReporter{} }

func (*systemdReporter) start(context.Context) (flush func()) { return func() {} }

func (*systemdReporter) reportReload() (done func()) { return func() {} }

func notifySystemd(...string) {}
