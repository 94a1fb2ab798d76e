package alarm

import "fmt"

const (
	realmsLimit = "limits.realms"
	// realmsNearLimitPercent is the usage of limits.realms that raises an alarm. Above three
	// quarters, the node closes unused realms at once, so all that count are in use.
	realmsNearLimitPercent = 80
)

// realmsRemedy does not suggest another node, because each realm is open on all of them.
const realmsRemedy = "Raise limits.realms on every node, with a rolling restart. " +
	"Give short-lived realms a template with a short retain_for, so that they close by themselves"

func detectShortageOfRealms(f *Facts, found func(condition)) {
	if f.MaxTemplatedRealms == 0 || f.TemplatedRealms*100 < f.MaxTemplatedRealms*realmsNearLimitPercent {
		return
	}

	text := fmt.Sprintf("%d realms from templates are open, and %s allows %d; "+
		"a realm stays open on every node while it has a session or a retained event",
		f.TemplatedRealms, realmsLimit, f.MaxTemplatedRealms)
	found(condition{subject: realmsLimit, text: text, remedy: realmsRemedy})
}

// refusalRemedy returns the advice for a limit that refuses clients, or "" if the general one
// helps.
func refusalRemedy(limit string) string {
	if limit == realmsLimit {
		return realmsRemedy
	}
	return ""
}
