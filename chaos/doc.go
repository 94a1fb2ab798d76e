// Package chaos holds the programs that test and measure the router. kleeblatt-chaos runs most of
// them, and docs/internals/testing.md shows how. Only cmd imports them, so none is linked into the
// product. What the product's own tests import is in internal/testing.
//
//	sim      deterministic simulation of whole clusters, with faults, checkers and mutants
//
//	faults   real processes under faults
//	  durability     durable realms whose nodes are killed or get damaged files
//	  fleet          the outbox, with devices that lose network and power; written in Python
//	  netlab         the network namespaces, partitions and delays that these tests use
//	  partition      scenes of network faults, for clients without recovery
//	  partitiondemo  the program of "make demo-partition"
//
//	clients  the suite that checks client libraries against the client specification
//	  deployment     its random runs on the output of kleeblatt init, and their comparison with a release
//
//	bench    the figures of docs/internals/performance.md
//	  compare        runs the workloads in the other directories, beside other routers
//	  clients        the client libraries beside their peers
//	  price          counts the CPU instructions per message
//	  capacity       large clusters and tables
//
//	eval     docs/internals/evaluation.md: the comparison with Raft and JetStream
//
//	lab      what these share: file formats of results, generated tables, figures and receipts
//
// This package and those below it are not a public API, so their names can change in any release.
package chaos
