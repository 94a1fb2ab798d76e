package alarm

import (
	"slices"
	"testing"
	"time"
)

func TestRealmLimitWarnsEarlyAndAdvisesNoFurtherNode(t *testing.T) {
	tests := []struct {
		name       string
		facts      Facts
		wantAlarms []string
	}{
		{"without templates", Facts{}, nil},
		{"below four fifths", Facts{TemplatedRealms: 31, MaxTemplatedRealms: 40}, nil},
		{"at four fifths", Facts{TemplatedRealms: 32, MaxTemplatedRealms: 40}, []string{"budget_short"}},
		{"after a refusal", Facts{Refused: []Count{{realmsLimit, 1}}}, []string{"clients_refused"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var l Tracker
			l.Update(Facts{Now: noon})

			tt.facts.Now = noon.Add(time.Second)
			began, _ := l.Update(tt.facts)

			var names []string
			for _, a := range began {
				names = append(names, a.Name)
				if a.Remedy != realmsRemedy {
					t.Errorf("%s has the remedy %q, want the one for realms", a.Name, a.Remedy)
				}
			}
			if !slices.Equal(names, tt.wantAlarms) {
				t.Errorf("got the alarms %q, want %q", names, tt.wantAlarms)
			}
		})
	}
}
