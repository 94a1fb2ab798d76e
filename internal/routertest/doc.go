// Package routertest runs the workers and tables of some nodes in one thread, without sockets, clocks or
// gossip: for tests. A Cluster has nodes and clients, whose messages are JSON whatever their serializer is. A
// Bench has one worker whose effects a test looks at without keeping them, to count its allocations and its
// time.
package routertest
