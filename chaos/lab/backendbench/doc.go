// Backendbench measures a wave of reconnects and an outage with an authorizer that a URL serves.
// make backend-bench runs it.
//
// It starts three nodes and the HTTP backend on loopback. The clients are in this process. It first
// kills and restarts all nodes, so that all clients reconnect at once. The backend then fails for a
// minute, during which users are rechecked and one node is killed again. The command fails if the
// clients need more than 60 s to subscribe, if the backend gets more concurrent requests than the
// nodes' limits allow, or if a subscription is lost.
//
// make gunicorn-bench runs only the reconnect, against gunicorn with three workers, and also
// measures ordinary requests to it.
//
//	main.go      the flags, the nodes and the sequence of faults
//	backend.go   the authorizer with unlimited workers
//	gunicorn.go  the small backend and its measurement
//	members.go   the clients and their rooms
package main
