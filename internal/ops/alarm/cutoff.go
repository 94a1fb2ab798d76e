package alarm

import "slices"

// cutOffRemedy replaces the advice about lost peers on a node that is cut off, because the fault is
// more likely its own.
const cutOffRemedy = "Run kleeblatt status on another node. If the others reach each other, " +
	"repair this node's network. Clients of other WAMP libraries stay here until then, " +
	"unless you move them with: kleeblatt drain. Forget no node unless its machine is permanently lost"

// isCutOff reports whether this node is in a minority, and the rest of the cluster may be running.
func (f *Facts) isCutOff() bool {
	return f.IsInMinority && slices.ContainsFunc(f.Nodes, func(n Node) bool { return n.State == Unreachable })
}

// fromCutOffNode adapts a condition about a lost peer if this node is cut off.
func (f *Facts) fromCutOffNode(c condition) condition {
	if f.isCutOff() {
		c.text = "this node is cut off from most of the cluster; " + c.text
		c.remedy = cutOffRemedy
	}
	return c
}
