//go:build !linux

package main

import "kleeblatt/chaos/faults/netlab"

func runSlowNodes(_, _ string) error { return netlab.Able() }
