// Package integration tests package eventstore through its exported API, mostly on simulated nodes.
// It has no product code. Beside the internal tests of eventstore, these tests would make Go
// compile every package between eventstore and the simulator a second time.
package integration
