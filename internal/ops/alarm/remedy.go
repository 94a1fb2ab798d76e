package alarm

import "strings"

// remedy returns the rule's advice for this kind of cluster.
func (r *rule) remedy(f *Facts) string {
	if f.IsDisposable && r.disposableRemedy != "" {
		return r.disposableRemedy
	}

	peers := 0
	for _, n := range f.Nodes {
		if n.State != Left && n.State != Forgotten {
			peers++
		}
	}
	if peers < 2 { // forget_after needs two nodes that survive
		return strings.TrimSuffix(r.remedyText, forgetAfterHint)
	}
	return r.remedyText
}
