// Package integration tests package telemetry through its exported API, mostly on simulated nodes.
// It has no product code. Beside the internal tests of telemetry, these tests would make Go compile
// every package between telemetry and the simulator a second time.
package integration
