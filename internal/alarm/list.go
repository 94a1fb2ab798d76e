package alarm

import (
	"cmp"
	"slices"
	"time"
)

// Severity says how soon somebody has to look.
type Severity string

const (
	Warning  Severity = "warning"  // today
	Critical Severity = "critical" // now: clients miss something
)

// Alarm is a condition that holds.
type Alarm struct {
	Name     string    `json:"name"`
	About    string    `json:"about,omitempty"` // the node, seed, limit or certificate
	Severity Severity  `json:"severity"`
	Since    time.Time `json:"since"`
	Text     string    `json:"text"`
	Remedy   string    `json:"remedy"`
	Raised   time.Time `json:"-"` // later than Since if the condition has to last first
}

// List are the alarms of a node. The zero value has none.
type List struct {
	open   []*entry // sorted by severity, name and what they are about
	before Facts    // of the last look
}

type entry struct {
	Alarm
	first, seen time.Time // when it was found
	told        bool      // it has lasted long enough to be an alarm
}

// aboutMax bounds the alarms of one name, so that a large cluster that falls apart fits a page. The others
// are left out.
const aboutMax = 64

// Look takes what the node knows now, and returns which alarms have begun and ended since it was last called.
func (l *List) Look(f Facts) (began, ended []Alarm) {
	if l.before.Now.IsZero() { // what was counted before the first look is no news
		l.before = f
	}
	for i := range rules {
		r := &rules[i]
		n := 0
		r.find(&f, &l.before, func(x finding) {
			if n++; n > aboutMax {
				return
			}
			if e := l.found(r, &x, f.Now); !e.told && !f.Ending && f.Now.Sub(e.first) >= r.after {
				e.told, e.Raised = true, f.Now
				began = append(began, e.Alarm)
			}
		})
	}
	l.open = slices.DeleteFunc(l.open, func(e *entry) bool {
		r := ruleOf(e.Name)
		if e.told && r.persists != nil && r.persists(&f) {
			e.seen = f.Now
		}
		if f.Now.Sub(e.seen) <= r.hold {
			return false
		}
		if e.told {
			ended = append(ended, e.Alarm)
		}
		return true
	})
	l.before = f
	return began, ended
}

// found notes that a condition holds.
func (l *List) found(r *rule, x *finding, now time.Time) *entry {
	e := l.at(r.name, x.about)
	if e == nil {
		since := x.since
		if since.IsZero() || since.After(now) {
			since = now
		}
		a := Alarm{Name: r.name, About: x.about, Severity: r.severity, Since: since, Remedy: r.remedy}
		e = &entry{Alarm: a, first: now}
		l.open = append(l.open, e)
		slices.SortFunc(l.open, compare)
	}
	e.Text, e.seen = x.text, now
	return e
}

func (l *List) at(name, about string) *entry {
	i := slices.IndexFunc(l.open, func(e *entry) bool { return e.Name == name && e.About == about })
	if i < 0 {
		return nil
	}
	return l.open[i]
}

func compare(a, b *entry) int { // critical stands before warning
	return cmp.Or(
		cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Name, b.Name), cmp.Compare(a.About, b.About),
	)
}

// Alarms are those that there are, the most urgent first. The slice is the caller's.
func (l *List) Alarms() (out []Alarm) {
	for _, e := range l.open {
		if e.told {
			out = append(out, e.Alarm)
		}
	}
	return out
}

// Names are the names of all alarms that there can be, in the order of the manual.
func Names() (out []string) {
	for i := range rules {
		out = append(out, rules[i].name)
	}
	return out
}
