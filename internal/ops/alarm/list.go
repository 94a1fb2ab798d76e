package alarm

import (
	"cmp"
	"slices"
	"time"
)

// Severity is the urgency of an alarm.
type Severity string

const (
	Warning  Severity = "warning"  // needs attention today
	Critical Severity = "critical" // needs attention now, because clients are affected
)

// Alarm describes an active condition that needs an operator's attention.
type Alarm struct {
	Name     string    `json:"name"`            // the name of the rule that raised the alarm
	About    string    `json:"about,omitempty"` // the node, seed address, limit or certificate that the alarm concerns
	Severity Severity  `json:"severity"`
	Since    time.Time `json:"since"` // when the condition began
	Text     string    `json:"text"`
	Remedy   string    `json:"remedy"` // advice for the operator on how to fix the problem
	// when the alarm was raised; later than Since if the condition had to last for a while first
	Raised time.Time `json:"-"`
}

// Tracker tracks the alarms of a node. The zero value is empty.
type Tracker struct {
	entries       []*trackedCondition // the detected conditions, sorted by severity, name and subject
	previousFacts Facts               // the facts of the previous Update
}

type trackedCondition struct {
	Alarm
	firstSeen, lastSeen time.Time // when the condition was first and last detected
	isRaised            bool      // the condition has lasted long enough to be an alarm
}

// maxAlarmsPerName limits the alarms with one name, so that they fit on a page even if a large
// cluster is partitioned. Further alarms with that name are omitted.
const maxAlarmsPerName = 64

// Update evaluates all rules against the current facts, and returns the alarms that have begun and
// ended since the previous call.
func (t *Tracker) Update(f Facts) (began, ended []Alarm) {
	// On the first call, the current counter values become the baseline, so they raise no alarm.
	if t.previousFacts.Now.IsZero() {
		t.previousFacts = f
	}

	for i := range rules {
		r := &rules[i]
		n := 0
		r.detectConditions(&f, &t.previousFacts, func(x condition) {
			n++
			if n > maxAlarmsPerName {
				return
			}

			e := t.recordCondition(r, &x, f.Now)
			e.Remedy = cmp.Or(x.remedy, f.withNodeName(r.remedy(&f), x.subject))
			if !e.isRaised && !f.Ending && f.Now.Sub(e.firstSeen) >= r.raiseAfter {
				e.isRaised = true
				e.Raised = f.Now
				began = append(began, e.Alarm)
			}
		})
	}

	t.entries = slices.DeleteFunc(t.entries, func(e *trackedCondition) bool {
		r := ruleByName(e.Name)
		if e.isRaised && r.keepsAlarmActive != nil && r.keepsAlarmActive(&f) {
			e.lastSeen = f.Now
		}
		isRefuted := r.isRefuted != nil && r.isRefuted(&f)
		if f.Now.Sub(e.lastSeen) <= r.clearAfter && !isRefuted {
			return false
		}
		if e.isRaised {
			ended = append(ended, e.Alarm)
		}
		return true
	})

	t.previousFacts = f
	return began, ended
}

// recordCondition records that a condition holds now, and returns its trackedCondition, which it
// creates if necessary.
func (t *Tracker) recordCondition(r *rule, x *condition, now time.Time) *trackedCondition {
	e := t.lookup(r.name, x.subject)
	if e == nil {
		since := x.since
		if since.IsZero() || since.After(now) {
			since = now
		}
		a := Alarm{Name: r.name, About: x.subject, Severity: r.severity, Since: since}

		e = &trackedCondition{Alarm: a, firstSeen: now}
		t.entries = append(t.entries, e)
		slices.SortFunc(t.entries, compareByUrgency)
	}

	e.Text = x.text
	e.lastSeen = now
	return e
}

func (t *Tracker) lookup(name, subject string) *trackedCondition {
	i := slices.IndexFunc(t.entries, func(e *trackedCondition) bool { return e.Name == name && e.About == subject })
	if i < 0 {
		return nil
	}
	return t.entries[i]
}

// The alphabetical order of severities puts "critical" before "warning".
func compareByUrgency(a, b *trackedCondition) int {
	return cmp.Or(
		cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Name, b.Name), cmp.Compare(a.About, b.About),
	)
}

// Alarms returns the active alarms, the most urgent first. The caller owns the slice.
func (t *Tracker) Alarms() (out []Alarm) {
	for _, e := range t.entries {
		if e.isRaised {
			out = append(out, e.Alarm)
		}
	}
	return out
}

// Names returns the names of all possible alarms, in the order of the manual.
func Names() (out []string) {
	for i := range rules {
		out = append(out, rules[i].name)
	}
	return out
}
