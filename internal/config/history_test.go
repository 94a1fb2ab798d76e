package config

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

func TestHistoryPerTopic(t *testing.T) {
	c := mustParse(t, "--realm", "tenant.*", "--history", "tenant.*,app.room.,match=prefix,per_topic=50,max_age=24h")
	if want := (History{Realm: "tenant.*", Match: wamp.Prefix, Topic: "app.room.", PerTopic: 50, MaxAge: 24 * time.Hour}); c.Histories[0] != want {
		t.Errorf("got %+v", c.Histories)
	}
	for history, want := range map[string]string{
		"tenant.*,a":                        "requires per_topic=",
		"tenant.a,a,per_topic=5":            "does not serve under that name",
		"other,,match=prefix,per_topic=5":   "does not serve under that name",
		"tenant.*,a,per_topic=0":            "from 1 to 1000",
		"tenant.*,a,per_topic=1001":         "from 1 to 1000",
		"tenant.*,a,per_topic=5,events=5":   "set only one",
		"tenant.*,a,max_age=1h":             "max_age= requires per_topic=",
		"tenant.*,a,per_topic=5,max_age=1d": "is not a time",
	} {
		if _, err := parse([]string{"--realm", "tenant.*", "--history", history}, testEnv()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", history, err, want)
		}
	}
}
