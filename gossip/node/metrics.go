package node

import (
	"io"

	"kleeblatt/internal/ops/admin"
)

// WriteMetrics writes the node's metrics in the Prometheus text format. All their names begin with
// kleeblatt_, so they do not collide with the go_ and process_ metrics of the program's own
// registry. It fails if the node has stopped.
func (n *Node) WriteMetrics(w io.Writer) error {
	select {
	case <-n.done:
		return n.Ready()
	default:
	}

	_, err := w.Write(admin.NodeMetrics(new(n.node.Counters())))
	return err
}
