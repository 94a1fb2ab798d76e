package alarm

import "fmt"

// NameConflict describes two running nodes with the same name, by their gossip addresses.
type NameConflict struct{ Name, Addr, OtherAddr string }

var nameConflictRule = rule{
	name:       "name_conflict",
	severity:   Critical,
	raiseAfter: startupGracePeriod, // the later node usually exits by then
	remedyText: "Their clients can miss events. Stop one of the two, or give it another name. " +
		"If they belong to different clusters, correct the seeds, and give each cluster its own key",
	detectConditions: func(f, _ *Facts, found func(condition)) {
		for _, c := range f.NameConflicts {
			text := fmt.Sprintf("two running nodes are named %s, at %s and at %s", c.Name, c.Addr, c.OtherAddr)
			found(condition{subject: c.Name, text: text})
		}
	},
}
