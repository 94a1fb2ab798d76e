// Package results defines the raw results of the comparison with NATS JetStream, and turns them
// into Markdown tables and a chart. It reports figures and draws no conclusions. It imports no
// client library.
package results
