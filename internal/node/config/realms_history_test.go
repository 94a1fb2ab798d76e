package config

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

func TestHistoryPerTopic(t *testing.T) {
	c := mustParse(t, "--realm", "tenant.*", "--history", "tenant.*,app.room.,match=prefix,per_topic=50,max_age=1d")
	if want := (History{
		Realm:    "tenant.*",
		Match:    wamp.Prefix,
		Topic:    "app.room.",
		PerTopic: 50,
		MaxAge:   24 * time.Hour,
	}); c.Histories[0] != want {
		t.Errorf("got %+v", c.Histories)
	}
	for history, want := range map[string]string{
		"tenant.*,a":                           "requires per_topic=",
		"tenant.a,a,per_topic=5":               "does not serve under that name",
		"other,,match=prefix,per_topic=5":      "does not serve under that name",
		"tenant.*,a,per_topic=0":               "from 1 to 1000",
		"tenant.*,a,per_topic=1001":            "from 1 to 1000",
		"tenant.*,a,per_topic=5,events=5":      "set only one",
		"tenant.*,a,max_age=1h":                "max_age= requires per_topic=",
		"tenant.*,a,per_topic=5,max_age=366d":  "is not a time",
		"tenant.*,a,per_topic=5,max_age=never": "is not a time",
	} {
		if _, err := parse([]string{"--realm", "tenant.*", "--history", history}, testEnv()); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", history, err, want)
		}
	}
}

func TestDisksFailsClosed(t *testing.T) {
	const durable, history = "tenant.*,durable,retain-for=never", "tenant.*,a,per_topic=5,max_age=1h,disks=2"
	if c := mustParse(t, "--data", t.TempDir(), "--realm", durable, "--history", history); c.Histories[0].Disks != 2 {
		t.Errorf("got %+v", c.Histories)
	}
	for want, args := range map[string][]string{
		"is not 2, or 1": {
			"--realm", durable, "--history", "tenant.*,a,per_topic=5,max_age=1h,disks=3",
		},
		"for development": {
			"--realm", durable, "--history", "tenant.*,a,per_topic=5,max_age=1h,disks=0",
		},
		"requires per_topic= and max_age=": {"--realm", durable, "--history", "tenant.*,a,per_topic=5,disks=2"},
		"disks= requires per_topic=":       {"--realm", durable, "--history", "tenant.*,a,disks=1"},
		"realm tenant.* is not durable":    {"--realm", "tenant.*,durable=no", "--history", history},
		"realm tenant.a is not durable": {
			"--realm", durable, "--realm", "tenant.a,durable=no", "--history", history,
		},
	} {
		if _, err := parse(append(args, "--data", t.TempDir()), testEnv()); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", args, err, want)
		}
	}
}

func TestDisksBehindABroaderEntryAreRefused(t *testing.T) {
	for _, c := range []struct {
		first, second string
		isRefused     bool
	}{
		{"app.,match=prefix", "app.order.,match=prefix", true},
		{"app.,match=prefix,disks=1", "app..paid,match=wildcard", true},
		{"app..paid,match=wildcard", "app.order.paid", true},
		{"app.,match=prefix,disks=2", "app.order.,match=prefix", false},
		{"app.order.draft", "app.order.,match=prefix", false},
		{"app.order", "app.order,match=prefix", false},
		{"app.,match=wildcard", "app.order,match=prefix", false},
	} {
		const limits = ",per_topic=5,max_age=1h"
		_, err := parse([]string{"--data", t.TempDir(), "--realm", "shop,durable,retain-for=never",
			"--history", "shop," + c.first + limits, "--history", "shop," + c.second + limits + ",disks=2"}, testEnv())
		if c.isRefused != (err != nil) || (err != nil && !strings.Contains(err.Error(), "has no effect")) {
			t.Errorf("%s before %s: got %v", c.first, c.second, err)
		}
	}
}

func TestHistoryTopicThatLooksLikeAPatternIsRefused(t *testing.T) {
	for topic, want := range map[string]string{
		"app.room.*":             `"app.room.*" would record nothing: use app.room.,match=prefix`,
		"app.{authid}.inbox":     "use app..inbox,match=wildcard",
		"app.*.log,match=prefix": "use app..log,match=wildcard",
		"app.a*b.c":              "use match=prefix, or match=wildcard",
		"app.{room":              "use match=prefix, or match=wildcard",
		"app.room.,match=prefix": "",
	} {
		history := "realm1," + topic + ",per_topic=5"
		expectRefusal(t, "history: ['"+history+"']", want)
		expectRefusal(t, "{}", want, "--history", history)
	}
}

func TestListedRealmKeepsTheHistoriesOfItsTemplate(t *testing.T) {
	c := mustParse(t, "--realm", "tenant.*", "--realm", "tenant.a", "--realm", "shop",
		"--history", "tenant.*,a,per_topic=5", "--history", "tenant.a,a,per_topic=9")
	if got := c.TopicHistoriesOf("tenant.a"); len(got) != 2 || got[0].PerTopic != 9 || got[1].PerTopic != 5 {
		t.Errorf("tenant.a has %+v", got)
	}
	if len(c.TopicHistoriesOf("tenant.*")) != 1 || len(c.TopicHistoriesOf("shop")) != 0 {
		t.Errorf("the template has %+v, and shop %+v", c.TopicHistoriesOf("tenant.*"), c.TopicHistoriesOf("shop"))
	}
}

func TestListedRealmThatLosesLoginsIsWarnedAbout(t *testing.T) {
	for _, entry := range []string{
		`jwt: {secret: "a secret of at least thirty-two bytes", role: user, realms: REALMS, claims: {realms: r}}`,
		`users: [{authid: joe, role: user, ticket: sesame, realms: REALMS}]`,
	} {
		for realms, want := range map[string]bool{`["tenant.*"]`: true, `["tenant.*", tenant.a]`: false} {
			text := `realms: {"tenant.*": {}, tenant.a: {}, shop: {}}` + "\nroles: {user: []}\n" +
				strings.Replace(entry, "REALMS", realms, 1)
			c := mustParse(t, "--config", testutil.TempFile(t, "k.yaml", text))
			if got := strings.Join(c.Warnings, "\n"); strings.Contains(got, "add tenant.a to their realms") != want ||
				strings.Contains(got, "shop") {
				t.Errorf("%s: got the warnings %q", text, got)
			}
			if len(c.JWT) > 0 && c.JWT[0].For("tenant.a", "tenant.a") == want {
				t.Errorf("%s: the issuer applies to tenant.a: %v", text, want)
			}
		}
	}
}
