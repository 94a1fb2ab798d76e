// Package integration tests package cluster through its exported API, mostly on simulated nodes.
// It has no product code. Beside the internal tests of cluster, these tests would make Go compile
// every package between cluster and the simulator a second time.
package integration
