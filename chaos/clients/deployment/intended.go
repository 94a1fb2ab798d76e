package deployment

import (
	"slices"

	"kleeblatt/chaos/clients/clientcheck"
)

// An intendedChange allows measures to be worse than in the last release.
type intendedChange struct {
	reason      string
	scenes      []string
	subscribers []string
	publisher   string
	measures    []clientcheck.Measure
}

var partitions = []string{sceneCutOff, sceneSplit, sceneLongPartition, sceneSiteOutage, sceneOverlap}

// intendedChanges lists what this release has knowingly made worse. Each entry needs a line in the
// changelog, and a decision of the project: a failing comparison is no reason to add one. Empty the
// list after a release.
var intendedChanges = []intendedChange{
	{
		reason:      "subscribers that cannot leave a cut-off node get a backend's events only after the partition",
		scenes:      partitions,
		subscribers: []string{kindEventSource, kindOtherLibrary, kindSitePage},
		publisher:   kindBackend,
		measures:    []clientcheck.Measure{clientcheck.Late},
	},
}

// reasonFor returns why a cell may be worse, or "".
func reasonFor(c cell) string {
	for _, change := range intendedChanges {
		isAffected := func(subscriber string) bool { return c.kind == clientcheck.EventsOf(subscriber, change.publisher) }

		if slices.Contains(change.scenes, c.scene) && slices.Contains(change.measures, c.measure) &&
			slices.ContainsFunc(change.subscribers, isAffected) {
			return change.reason
		}
	}
	return ""
}
