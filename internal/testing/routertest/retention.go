package routertest

import (
	"fmt"

	"kleeblatt/internal/cluster/tables"
)

// UseProductionRetentionLimits replaces the node's small test limit on retained events with the
// production limits. Call it before the node has retained events.
func (n *Node) UseProductionRetentionLimits() {
	n.Retention = tables.NewRetention(tables.RetentionConfig{NodeName: fmt.Sprint("n", n.Index), Realms: n.Realms})
}
