// Package tcpdial opens TCP connections whose error ECONNREFUSED shows that no process listens.
//
// The kernel returns that error both for a TCP reset, with which a machine responds at a closed
// port, and for the ICMP error "port unreachable", with which a firewall rejects a packet. Only the
// reset says something about the peer's process, so this package reports the other case as
// ErrRejected. It can tell them apart on Linux 5.8 and later.
package tcpdial
