// Package integration tests package cluster through its exported API, mostly on simulated nodes. It
// has no product code. The files whose names begin with mesh, metaapi or telemetry test those
// packages in the same way.
//
// Beside a package's internal tests, these tests would make Go compile every package between that
// one and the simulator a second time. They share a package because each test binary that contains
// the simulator takes seconds to build, however few tests it has.
package integration
