// Package integration tests package mesh through its exported API, mostly on simulated nodes.
// It has no product code. Beside the internal tests of mesh, these tests would make Go compile
// every package between mesh and the simulator a second time.
package integration
