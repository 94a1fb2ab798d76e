// Package streambench measures resumable calls and outboxes against real node processes on
// loopback.
//
//	throughput.go  one stream against plain progressive results, in alternating rounds
//	many.go        one callee with many slow streams
//	backlog.go     many devices that return with a backlog, against the latency of another realm
//	line.go        downloads and backlogs on slow lines, in each client library
//	transfer.go    one of those transfers
//
// All clients use MessagePack over WebSocket. Those on slow lines run in the adapters of the client
// suite. The others are Go clients in this process. Only the other realm's calls come from a
// process of their own, so that their latency does not include this process's scheduler.
package streambench
