// Package partition implements "kleeblatt-chaos partition", which tests real node processes under
// network faults with WAMP clients that use no recovery. The random runs of package clientsuite
// test the clients that do.
//
//	seed ─▶ plan: scenes of faults ─▶ signals and packet filters
//	                                        │
//	clients of package plain ─────────▶ nodes, each in a network namespace
//	       │
//	       ▼
//	violations and figures ─▶ report
//
// A run is a sequence of scenes, each with one kind of fault (plan.go). A scene injects its faults,
// lifts them (faults.go), and lasts until the cluster has healed (run.go), so every loss belongs to
// one scene. Package plain has the clients and all checks.
//
// Imports: internal/testing/systems for the nodes, and chaos/faults/netlab for their network.
package partition
