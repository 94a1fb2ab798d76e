package results

import "time"

// RegionsResult describes a run of the scene Distance.
type RegionsResult struct {
	Waits         Waits `json:"waits"`                   // for JetStream, in the region of the stream's leader
	FollowerWaits Waits `json:"follower_waits,omitzero"` // only for JetStream

	// These are measured only for kleeblatt.
	PlainTransfer time.Duration `json:"plain_transfer_ns,omitempty"`
	KeptTransfer  time.Duration `json:"kept_transfer_ns,omitempty"`
	CatchUp       time.Duration `json:"catch_up_ns,omitempty"`
	BystanderWait time.Duration `json:"bystander_wait_ns,omitempty"`
}

// Waits holds the median duration of each operation. A topic counts as kept if another client of
// the node has subscribed to it.
type Waits struct {
	SubscribeNew  time.Duration `json:"subscribe_new_ns"`
	SubscribeKept time.Duration `json:"subscribe_kept_ns"`
	OpenNew       time.Duration `json:"open_new_ns"`
	OpenKept      time.Duration `json:"open_kept_ns"`
	Publish       time.Duration `json:"publish_ns"`
}

func bySystem(r Record) string { return string(r.Spec.System) }

func regionWaitsTable(records []Record) string {
	t := newTable("median wait, ms",
		"subscribe, new topic", "already kept", "open a room, new", "already kept", "acknowledged publish")
	row := func(name string, w []Waits) {
		t.row(name,
			spread(w, func(w Waits) float64 { return millis(w.SubscribeNew) }),
			spread(w, func(w Waits) float64 { return millis(w.SubscribeKept) }),
			spread(w, func(w Waits) float64 { return millis(w.OpenNew) }),
			spread(w, func(w Waits) float64 { return millis(w.OpenKept) }),
			spread(w, func(w Waits) float64 { return millis(w.Publish) }))
	}
	for _, runs := range group(records, bySystem) {
		system, waits := runs[0].Spec.System, collect(runs, func(r Record) Waits { return r.Regions.Waits })
		if system.IsKleeblatt() {
			row(systemNames[system], waits)
			continue
		}
		row("JetStream, leader's region", waits)
		row("JetStream, another region", collect(runs, func(r Record) Waits { return r.Regions.FollowerWaits }))
	}
	return t.String()
}

func regionBulkTable(records []Record) string {
	t := newTable("system", "24 MB of plain events, s",
		"of kept events, s", "900 pages catch up, s", "another client's longest wait, ms")
	for _, runs := range group(filter(records, func(r Record) bool { return r.Spec.System.IsKleeblatt() }), bySystem) {
		t.row(systemNames[runs[0].Spec.System],
			spread(runs, func(r Record) float64 { return r.Regions.PlainTransfer.Seconds() }),
			spread(runs, func(r Record) float64 { return r.Regions.KeptTransfer.Seconds() }),
			spread(runs, func(r Record) float64 { return r.Regions.CatchUp.Seconds() }),
			spread(runs, func(r Record) float64 { return millis(r.Regions.BystanderWait) }))
	}
	return t.String()
}
