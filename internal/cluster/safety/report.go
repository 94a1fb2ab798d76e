package safety

import "encoding/json"

// Store is one kind of state that has to outlive a node. Its findings concern the local node,
// unless they name another.
type Store interface {
	// Inspect adds what the store knows already to a report. It causes no commit or transfer.
	Inspect(*Report)
	// Verify compares the changes that precede the call with the peers' copies, and repairs the
	// copies that differ. It calls done once, possibly before it returns. If that succeeds on all
	// nodes, those changes have the copies that the topology allows.
	Verify(done func(obstacles []Finding))
	// CountVolatile returns how many items the node has outside the durable realms, and their name
	// in the plural.
	CountVolatile(isDurable func(realm string) bool) (n int, name string)
}

// Report is one node's response in one step of a check.
type Report struct {
	Node     string    `json:"-"`
	Findings []Finding `json:"findings,omitempty"`
	// Absences are the obstacles that absent nodes cause. All nodes usually report the same ones.
	Absences []Finding `json:"absences,omitempty"`
	// IsUnsettled is set if a node is absent, starting, draining or silent. The copies are then
	// about to move.
	IsUnsettled bool     `json:"unsettled,omitempty"`
	Budgets     []Budget `json:"budgets,omitempty"`
	// UnservedRealms are the realms whose retained events the node drops as soon as no peer has
	// them.
	UnservedRealms []string `json:"unserved_realms,omitempty"`
}

// Add adds findings, and attributes those without a node to the node of the report.
func (r *Report) Add(findings ...Finding) {
	for _, f := range findings {
		if f.Node == "" {
			f.Node = r.Node
		}
		r.Findings = append(r.Findings, f)
	}
}

// Encode returns the report as JSON, so that later releases can add fields.
func (r *Report) Encode() []byte {
	b, _ := json.Marshal(r) // all field types can be encoded
	return b
}

// ParseReport decodes a node's output of Encode.
func ParseReport(node string, encoded []byte) (r Report, ok bool) {
	r.Node = node
	err := json.Unmarshal(encoded, &r)
	return r, err == nil
}
