package safety

import "strings"

// Kind is the consequence of a Finding. Nodes exchange these values, and treat an unknown one like
// Pending.
type Kind string

const (
	Pending       Kind = "pending"        // an obstacle that may end by itself
	NeedsOperator Kind = "needs_operator" // an obstacle that waiting does not end
	LacksCapacity Kind = "lacks_capacity" // like NeedsOperator, but Options.AcceptLackOfCapacity makes it a Note
	Note          Kind = "note"           // no obstacle
)

// Finding is a fact that an operator should know before stopping a node.
type Finding struct {
	Kind   Kind   `json:"kind"`
	Node   string `json:"node,omitempty"` // "" if it concerns the cluster
	Text   string `json:"text"`
	Remedy string `json:"remedy,omitempty"`
	// Limit is the configuration key that has to be raised on Node, if any. NeededBytes is a value
	// that suffices, if one is known.
	Limit       string `json:"limit,omitempty"`
	NeededBytes int64  `json:"needed_bytes,omitempty"`
}

// Problem returns the text together with the node.
func (f Finding) Problem() string {
	if f.Node == "" {
		return f.Text
	}
	return "on node " + f.Node + ": " + f.Text
}

// IsPermanent reports whether f is an obstacle that waiting does not end.
func (f Finding) IsPermanent() bool { return f.Kind == NeedsOperator || f.Kind == LacksCapacity }

// String returns the problem and its remedy in one line.
func (f Finding) String() string {
	switch {
	case f.Remedy == "":
		return f.Problem()
	case f.IsPermanent():
		return f.Problem() + ". Waiting does not help: " + f.Remedy
	}
	return f.Problem() + ": " + f.Remedy
}

// Describe returns several findings in one line. Consecutive findings share an equal remedy.
func Describe(findings []Finding) string {
	texts := make([]string, len(findings))
	for i, f := range findings {
		if i+1 < len(findings) && findings[i+1].Remedy == f.Remedy && findings[i+1].Kind == f.Kind {
			f.Remedy = ""
		}
		texts[i] = f.String()
	}
	return strings.Join(texts, "; ")
}

// ReloadRemedy is the remedy for settings that cannot be changed by restarting one node after the
// other.
const ReloadRemedy = "give all nodes the same configuration, and run kleeblatt reload --all"

// DiskRemedy is the remedy for a node whose commits fail.
const DiskRemedy = "free some space in its data directory, or make that writable"

// acceptRemedy ends the remedy of each obstacle of the kind LacksCapacity.
const acceptRemedy = "run kleeblatt wait --accept-lack-of-capacity"

// RaiseRemedy returns the remedy for a node that lacks copies because of a limit.
func RaiseRemedy(key string) string { return "raise " + key + " on that node, and restart it" }
