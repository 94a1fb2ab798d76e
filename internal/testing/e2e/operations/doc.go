// Package operations tests reloads, the systemd unit, the demo and the slim binary.
package operations
