package node

import (
	"io"

	"kleeblatt/internal/ops/telemetry"
)

// WriteMetrics writes the node's metrics in the Prometheus text format. All their names begin with
// kleeblatt_, so they do not collide with the go_ and process_ metrics of the program's own
// registry. It fails if the node has stopped.
//
// Do not append the text to a registry's response, which may be compressed or use protobuf. To
// serve both on one path, parse it with github.com/prometheus/common/expfmt:
//
//	gather := func() ([]*dto.MetricFamily, error) {
//		var text bytes.Buffer
//		if err := n.WriteMetrics(&text); err != nil {
//			return nil, err
//		}
//		parser := expfmt.NewTextParser(model.UTF8Validation)
//		families, err := parser.TextToMetricFamilies(&text)
//		return slices.Collect(maps.Values(families)), err
//	}
//	all := prometheus.Gatherers{prometheus.DefaultGatherer, prometheus.GathererFunc(gather)}
//	http.Handle("/metrics", promhttp.HandlerFor(all, promhttp.HandlerOpts{}))
func (n *Node) WriteMetrics(w io.Writer) error {
	select {
	case <-n.done:
		return n.Ready()
	default:
	}

	_, err := w.Write(telemetry.NodeMetrics(n.node.Metrics()))
	return err
}
