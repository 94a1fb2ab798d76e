package durable

import (
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/route/wire"
)

func TestPartsRepeatTheSettingsAndKeepBoundsWithTheirEvents(t *testing.T) {
	event := func(topic string, stamp int64) Record {
		return Record{Key: TopicEventKey("r", topic, wire.HistoryRecord{Stamp: stamp}), Value: topic}
	}
	bounds := func(topic string) Record { return Record{Key: TopicBoundsKey("r", topic), Value: "bounds:" + topic} }
	backup := SortByKey([]Record{
		{Key: SettingsKey, Value: "settings"}, bounds("a"), bounds("b"), bounds("c"), event("a", 1), event("a", 2),
		event("a.x", 1), event("d", 1),
	})
	var got []string
	for part := range SplitBackup(backup, 100, 1) {
		var values []string
		for _, r := range part {
			values = append(values, r.Value)
		}
		got = append(got, strings.Join(values, " "))
	}
	want := []string{"settings a", "settings a bounds:a", "settings a.x bounds:b", "settings bounds:c", "settings d"}
	if !slices.Equal(got, want) {
		t.Errorf("the parts are %q, want %q", got, want)
	}
}
