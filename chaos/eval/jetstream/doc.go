// Jetstream compares kleeblatt's recovery with NATS JetStream, under steady loads and through
// faults. It is a program of its own, so that no released binary links the NATS client. Run it with
// "go run ./chaos/eval/jetstream".
//
// Each run starts a cluster of one system in their own network namespaces, and drives them with
// that system's official Go client over WebSocket. The scenes see both systems through one
// interface, and one ledger audits both.
//
//	plan.go                the runs of each part
//	schedule.go            starts each run as a process, and appends its record to the results
//	system.go              the interface, and the settings that both systems share
//	system_kleeblatt.go    all settings of kleeblatt and its client
//	system_jetstream*.go   all settings of nats-server and its client
//	cluster.go, disk.go    processes, networks and disks
//	traffic.go             publishers and subscribers
//	scene_*.go             the scenes
//
// It needs Linux, root, iproute2, nftables, util-linux and e2fsprogs. No packet leaves the
// namespaces of a run.
package main
