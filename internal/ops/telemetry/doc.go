// Package telemetry converts the statistics of a node's components into metrics, the status,
// alarms, the timeline of the status page, and the log lines about clients.
//
// The package reads no other package's state. Its inputs are a Sample, which the node collects from
// its loops, and typed events: the methods of Monitor and ClientLog.
//
//	Sample ─┬─▶ Metrics  ─▶ /metrics
//	        ├─▶ Status   ─▶ /cluster
//	        └─▶ Facts    ─▶ Monitor ─▶ alarms (internal/ops/alarm has the rules), timeline, log
//
// TrafficSource serves /traffic from the traffic reports of all nodes, and findings.go detects
// problems in them.
//
// One table defines the name, type, label, help and value of every counter and gauge (metrics.go).
// Histograms and the metrics by URI have tables of their own (metrics_histogram.go,
// metrics_uri.go).
//
// To add a metric, count it in a Stats that the Sample includes, and add its row to the table. To
// add an alarm, add its rule to internal/ops/alarm, and fill in the facts that it needs in
// facts.go.
//
// Owner: a Monitor has one goroutine, and its methods are safe for concurrent use, as are those of
// ClientLog. The rest of the package computes values from a Sample.
package telemetry
