// Restartbench measures how long the port of the only node is closed during a restart. Run
// it with make restart-bench.
//
// Each round connects pages with a kept topic each, and a client that never reads. It sends SIGTERM
// when a slow call has begun, and starts the next run as soon as the process has exited. The result
// is the longest time between two successful connections, which it attempts every 5 ms.
package main
