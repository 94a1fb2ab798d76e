package raw

import (
	"time"
)

// Format is the version of the file format.
const Format = 1

// Header is the first line of a file.
type Header struct {
	Kind     string            `json:"k"` // "header"
	Format   int               `json:"format"`
	Scenario string            `json:"scenario"`
	System   string            `json:"system"`
	About    string            `json:"about"`   // the system's description
	Version  string            `json:"version"` // the version that the system's program reports
	Commit   string            `json:"commit"`  // the commit of this repository
	Nodes    int               `json:"nodes"`
	Split    string            `json:"split,omitempty"`    // the nodes on each side of a partition, as in 2/3
	DelayMs  float64           `json:"delay_ms,omitempty"` // the round trip that was added between the nodes
	Seconds  float64           `json:"seconds"`
	Seed     uint64            `json:"seed"`
	Began    time.Time         `json:"began"`
	Offered  string            `json:"offered"` // a description of the load
	Pinned   string            `json:"pinned"`  // a description of the CPU pinning
	Machine  Machine           `json:"machine"`
	Units    map[string]string `json:"units"`
	Settings map[string]string `json:"settings,omitempty"` // how the nodes were configured
}

// Machine describes the host of a run.
type Machine struct {
	Processors int    `json:"processors"`
	Model      string `json:"model"`
	Memory     uint64 `json:"memory_bytes"`
	Kernel     string `json:"kernel"`
	OS         string `json:"os"`
	Go         string `json:"go"`
}

// Units returns the units of the row fields. Figures and points specify their
// own.
func Units() map[string]string {
	return map[string]string{
		"t":   "s since the load began",
		"ms":  "ms",
		"rss": "bytes",
		"pss": "bytes",
		"cpu": "s of processor time of all nodes since they were started",
	}
}

// The kinds of rows.
const (
	Attempt = "attempt" // an operation by Client at T, with its outcome OK and duration Ms
	Fault   = "fault"   // a fault applied to Node at T
	Sample  = "sample"  // memory and CPU time at T
	Figure  = "figure"  // Name has Value in Unit, based on Count samples
	Point   = "point"   // the curve Name has Value at X; Unit is the unit of X
	last    = "end"
)

// Row is any line after the header. Fields that its kind does not use are zero.
type Row struct {
	Kind   string  `json:"k"`
	T      float64 `json:"t,omitempty"`
	Client int     `json:"c,omitempty"` // starts at 1
	Node   int     `json:"n,omitempty"` // starts at 1, so the system's node 0 is 1 here
	What   string  `json:"what,omitempty"`
	OK     bool    `json:"ok,omitempty"`
	Ms     float64 `json:"ms,omitempty"`
	RSS    uint64  `json:"rss,omitempty"`
	PSS    uint64  `json:"pss,omitempty"`
	CPU    float64 `json:"cpu,omitempty"`
	Name   string  `json:"name,omitempty"`
	Unit   string  `json:"unit,omitempty"`
	X      float64 `json:"x,omitempty"`
	Value  float64 `json:"value,omitempty"`
	Count  int     `json:"count,omitempty"`
	Void   string  `json:"void,omitempty"` // in the end line, the reason why the run is invalid
}

// Run is a parsed file.
type Run struct {
	Header Header
	Rows   []Row
	Done   bool   // the file has an end line
	Void   string // the reason why the run is invalid, or ""
	File   string
}

// Figure returns the figure row with the given name.
func (r *Run) Figure(name string) (Row, bool) {
	for _, row := range r.Rows {
		if row.Kind == Figure && row.Name == name {
			return row, true
		}
	}
	return Row{}, false
}

// Counts reports whether the run finished and is valid, so that its figures may
// be used.
func (r *Run) Counts() bool { return r.Done && r.Void == "" }
