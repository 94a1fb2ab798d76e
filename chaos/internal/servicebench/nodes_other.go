//go:build !linux

package main

import "kleeblatt/chaos/netlab"

func runSlowNodes(_, _ string) error { return netlab.Able() }
