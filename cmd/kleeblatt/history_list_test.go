//go:build unix

package main

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/e2e"
)

func TestHistoryListHasAllPages(t *testing.T) {
	sockets(t)
	n := operated(t,
		"n1", "--history", "realm1,com.log.,match=prefix", "--history", "realm1,com.room.,match=prefix,per_topic=2")
	c := e2e.Connect(t, client.Config{}, n.URLs()[0])

	var want strings.Builder
	for i := range 2*admin.MaxHistoryTopics + 200 {
		topic := fmt.Sprintf("com.room.%04d", i)
		e2e.Publish(t, c, topic, i)
		fmt.Fprintln(&want, topic)
	}
	e2e.Publish(t, c, "com.log.1", 1)
	e2e.Publish(t, c, "com.room.cleared", 1)
	does(t, "history", "clear", "com.room.cleared")

	if got := does(t, "history", "list", "com.room."); got != want.String() {
		t.Errorf("list prints %d lines, want each of the %d rooms in order",
			strings.Count(got, "\n"), strings.Count(want.String(), "\n"))
	}

	_, got, _ := ask(t.Context(), "history", "list", "--prefix", "com.l", "-o", "json")
	if want := `{"topic":"com.log.1","shared":true}` + "\n"; got != want {
		t.Errorf("list prints %q for a history without per_topic, want %q", got, want)
	}
}
