package admin

import "bytes"

// NodeMetrics returns the text of /metrics without the metrics of the process and the Go runtime,
// which a program that embeds the node reports itself.
func NodeMetrics(c *Counters) (text []byte) {
	isNodeMetric := false
	for line := range bytes.Lines(appendMetrics(nil, c)) {
		if name, startsMetric := bytes.CutPrefix(line, []byte("# HELP ")); startsMetric {
			isNodeMetric = bytes.HasPrefix(name, []byte("kleeblatt_"))
		}
		if isNodeMetric {
			text = append(text, line...)
		}
	}
	return text
}
