package reload

import (
	"fmt"
	"strings"
	"testing"
)

func TestReloadWarnsOfDiscardedHistory(t *testing.T) {
	r := startRenewing(t)
	reloadWith := func(history string) (warnings string) {
		r.save(r.file, fmt.Sprintf("users: [{authid: joe, role: r, ticket: t1}]\nhistory: [%q]\n", "realm1,"+history))
		result, err := r.Reload()
		if err != nil {
			t.Fatalf("reload with %s: %v", history, err)
		}
		return strings.Join(result.Warnings, "\n")
	}

	for history, discards := range map[string]bool{
		"app.rom.,match=prefix,per_topic=50":                true,
		"app.room.,match=prefix,per_topic=5":                true,
		"app.room.,match=prefix,per_topic=50,max_age=1h":    true,
		"app.room.,match=prefix,per_topic=50,bytes=100000":  true,
		"app.room.,match=prefix,per_topic=50,bytes=2000000": false,
		"app.room.,match=prefix,per_topic=50":               false,
		"app.room.,match=prefix,per_topic=500":              false,
	} {
		reloadWith("app.room.,match=prefix,per_topic=50")

		warnings := reloadWith(history)

		if strings.Contains(warnings, `the history of "app.room."`) != discards {
			t.Errorf("%s discards events: %t, but the warnings are %q", history, discards, warnings)
		}
	}
}
