// Package admin implements the HTTP port for operators and monitoring.
//
//	/               the status page
//	/livez          200 while the event loops are running, otherwise 503: the process should be restarted
//	/readyz         200 while the node accepts clients, otherwise 503 with the reasons
//	/metrics        metrics in the Prometheus text format
//	/cluster        this node's view of the cluster, as JSON
//	/alarms         the active alarms, with severity, start time and remedy (package alarm)
//	/safe-to-stop   200 if one node may be stopped, otherwise 409 with the reason
//	/live           updates for open status pages, as server-sent events (page_live.go)
//	/traffic/nodes  the rates of all nodes; /traffic adds procedures, topics and sessions, and needs a token (traffic.go)
//	/debug/pprof/   Go's profiles, only with full access (profile.go)
//
//	for operators: /sessions, /explain, and POST /reload, /drain, /forget and /end (actions.go)
//	lists of names: /topics and /procedures (uris.go), /history (history_list.go)
//	stored events: /retained (retained.go), POST /history/get and /history/clear (history.go), POST /backup and /restore (backup.go)
//
//	GET ──► Host check ──► handler ──► Source (the node) ──► bytes
//	POST ─► Host check ──► token ──► action ──► Operator (the node) ──► a sentence
//
// The package holds no state of the node: it builds each response from the values that the Source
// returns at that moment.
//
// /session, /explain for a user and /reload?all=true query every node (inspect.go, reload.go). One
// wrapper around all routes writes the audit log, so a new POST route is logged without further
// code (audit.go).
//
// On loopback, reading needs no token. A request that changes the node or reveals its clients needs
// a token (token.go), or must use the Unix socket of the node's OS user (socket.go). A port that
// other machines can reach requires a token for everything except the health checks and the page's
// static files, and uses TLS unless the operator opts out (internal/node/config). The port rejects
// requests whose Host is not one of its own names, because otherwise a web page in the operator's
// browser could read it by DNS rebinding.
//
// Handlers run on the goroutines of net/http, so Source must be safe for concurrent use.
package admin
