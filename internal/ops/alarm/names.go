package alarm

import (
	"fmt"
	"maps"
	"slices"
)

var nameConflictRule = rule{
	name:       "name_conflict",
	severity:   Critical,
	raiseAfter: startupGracePeriod, // the later node usually exits by then
	remedyText: "Their clients can miss events. Stop one of the two, or give it another name. " +
		"If they belong to different clusters, correct the seeds, and give each cluster its own key",
	detectConditions: func(f, _ *Facts, found func(condition)) {
		for _, name := range slices.Sorted(maps.Keys(f.NameConflicts)) {
			addrs := f.NameConflicts[name]
			text := fmt.Sprintf("two running nodes are named %s, at %s and at %s", name, addrs[0], addrs[1])
			found(condition{subject: name, text: text})
		}
	},
}
