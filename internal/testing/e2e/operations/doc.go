// Package operations tests reloads, the systemd unit, the demo, the slim binary and, with promtool, the alert rules.
package operations
