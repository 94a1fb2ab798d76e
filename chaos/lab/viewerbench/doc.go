// Viewerbench measures how long viewers on slow lines delay a healthy viewer of the same backend.
// make viewer-bench runs it.
//
// Each scene runs on three servers at once, on loopback: kleeblatt with the configuration of
// kleeblatt init, the same without that configuration's min_read_rate, and nats-server. The backend
// has one connection. A slow line is a socket that is read at a fixed rate, and its client
// reconnects when it is disconnected. A delay counts from the time at which the event was due.
//
//	main.go     the flags and the table
//	scene.go    the scenes and their measurement
//	servers.go  the servers and their clients
package main
