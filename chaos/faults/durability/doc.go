// Package durability tests and measures durable realms with real node processes on the loopback
// interface.
//
// This package is not a public API, so its names can change in any release.
//
//	Kill     kills all nodes under load, and checks the guarantee of docs/operate/durability.md after each restart
//	Damage   restarts a node with a truncated file, flipped bits or a full file system
//	Startup  measures the time until a node with a large store is ready
//	Speed    compares retaining in a durable realm with a realm that is not
//
// The tests write through ordinary clients (workload.go), record what was acknowledged (ledger.go),
// and compare that with what every node returns (verify.go).
//
// Owner: the calling goroutine. While a load is running, each writer owns the topics that it
// writes.
package durability
