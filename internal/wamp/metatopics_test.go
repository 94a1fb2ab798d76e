package wamp

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

func TestMetaTopicsListsEveryTopic(t *testing.T) {
	source, err := os.ReadFile("meta.go")
	if err != nil {
		t.Fatal(err)
	}

	var declared []string
	for _, m := range regexp.MustCompile(`\tTopic\w+ = "(.+)"`).FindAllSubmatch(source, -1) {
		declared = append(declared, string(m[1]))
	}
	listed := append(MetaTopics[:], TopicPosition, TopicLarge)

	slices.Sort(declared)
	slices.Sort(listed)
	if !slices.Equal(listed, declared) {
		t.Errorf("MetaTopics and the session topics are %q, but meta.go declares %q", listed, declared)
	}
}
