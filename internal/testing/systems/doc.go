// Package systems starts and measures clusters of router processes, for the fault tests, the
// benchmarks and the evaluation. A small YAML file describes each system: how to start node i of n,
// where clients connect, and how to check readiness. Adding a system takes only such a file, and no
// Go code. [Launch] starts a cluster of kleeblatt with a test's own settings, and waits for it.
//
//	*.yaml ─▶ Parse ─▶ System ─▶ Cluster: processes, ports, memory and CPU time from /proc
//
// A node is a process group: the process and its children are measured
// together, and children that outlive the process are killed. A child that
// creates its own group is neither measured nor killed. A [Cluster] signals
// only the processes that it started, by PID. Its methods are safe for
// concurrent use. Measurements read /proc, so they need Linux.
package systems
