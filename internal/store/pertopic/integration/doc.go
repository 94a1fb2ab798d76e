// Package integration tests package pertopic through its exported API, mostly on simulated nodes.
// It has no product code. Beside the internal tests of pertopic, these tests would make Go compile
// every package between pertopic and the simulator a second time.
package integration
