// Package systems starts and measures the routers that the scenarios compare. A
// small YAML file describes each system: how to start node i of n, where
// clients connect, and how to check readiness. Adding a system takes only such
// a file, and no Go code.
//
// This package is not a public API, so its names can change in any release.
//
//	*.yaml ─▶ Parse ─▶ System ─▶ Cluster: processes, ports, memory and CPU time from /proc
//
// A node is a process group: the process and its children are measured
// together, and children that outlive the process are killed. A child that
// creates its own group is neither measured nor killed. A [Cluster] signals
// only the processes that it started, by PID. Its methods are safe for
// concurrent use. Measurements read /proc, so they need Linux.
package systems
