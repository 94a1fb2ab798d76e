package conformance

import (
	"os"
	"slices"
	"sort"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

// announcements maps each feature key that a router may announce to its group of checklist rows.
var announcements = []struct{ role, key, rows string }{
	{"broker", "publisher_exclusion", "XME"},
	{"broker", "subscriber_blackwhite_listing", "BWL"},
	{"broker", "publisher_identification", "PID"},
	{"broker", "publication_trustlevels", "PTL"},
	{"broker", "pattern_based_subscription", "PBS"},
	{"broker", "shareded_subscriptions", "SHS"}, // as the specification spells it
	{"broker", "event_history", "EVH"},
	{"broker", "event_retention", "RET"},
	{"broker", "subscription_revocation", "SRV"},
	{"broker", "subscription_meta_api", "UMA"},
	{"broker", "session_meta_api", "SMA"},
	{"broker", "payload_passthru_mode", "PPT"},
	{"dealer", "progressive_call_results", "PCR"},
	{"dealer", "progressive_call_invocations", "PCI"},
	{"dealer", "call_timeout", "TMO"},
	{"dealer", "call_canceling", "CAN"},
	{"dealer", "call_reroute", "RER"},
	{"dealer", "caller_identification", "CID"},
	{"dealer", "call_trustlevels", "CTL"},
	{"dealer", "pattern_based_registration", "PBR"},
	{"dealer", "shared_registration", "SHR"},
	{"dealer", "sharded_registration", "SHD"},
	{"dealer", "registration_revocation", "RRV"},
	{"dealer", "registration_meta_api", "RMA"},
	{"dealer", "session_meta_api", "SMA"},
	{"dealer", "testament_meta_api", "TST"},
	{"dealer", "payload_passthru_mode", "PPT"},
}

// tolerated lists features whose behaviour the specification does not define. Their rows require
// only that the router accepts their options.
var tolerated = []string{"SHS"}

// whole reports whether a feature is fully covered: at least one of its rows has a test, and every
// other row has a test or an entry in later.
func whole(feature string, all map[string]string, tested map[string][]string) bool {
	some := false
	for id := range all {
		switch {
		case group(id) != feature:
		case len(tested[id]) > 0:
			some = true
		case later[id] == "":
			return false
		}
	}
	return some
}

// A key is in wamp.BrokerFeatures or wamp.DealerFeatures if and only if its rows are covered. This
// test checks only that the rows have tests, not that those tests pass.
func TestANN_01_P26_AnnouncedFeaturesMatchImplemented(t *testing.T) {
	all := rows(t)
	tested := testedRows(t)
	announcedFeatures := map[string][]string{"broker": wamp.BrokerFeatures(), "dealer": wamp.DealerFeatures()}
	known := map[string]bool{"broker.x_resume": true, "broker.x_presence": true, "dealer.x_run": true,
		"broker.x_volatile":      true,
		"dealer.x_late_response": true, "broker.x_heartbeat": true,
		"broker.x_repeat": true} // extensions, which have no rows
	for _, a := range announcements {
		known[a.role+"."+a.key] = true
		is := slices.Contains(announcedFeatures[a.role], a.key)
		should := whole(a.rows, all, tested) && !slices.Contains(tolerated, a.rows)
		switch {
		case is && !should:
			t.Errorf("%s.%s is announced, but not all of its rows (%s) are covered", a.role, a.key, a.rows)
		case should && !is:
			t.Errorf("all rows of %s are covered, but %s.%s is not announced", a.rows, a.role, a.key)
		}
	}
	for role, keys := range announcedFeatures {
		for _, k := range keys {
			if !known[role+"."+k] {
				t.Errorf("%s.%s is announced, but has no rows in the checklist", role, k)
			}
		}
	}
}

func TestANN_01_ANN_02_ANN_03_ANN_04_ANN_05_Announcement(t *testing.T) {
	everywhere(t, func(p *place) {
		roles := p.join("A").details["roles"].(map[string]any)
		reported := map[string][]string{}
		for role, r := range roles {
			// ANN-02: features are listed here, and are true or absent
			for k, v := range r.(map[string]any)["features"].(map[string]any) {
				if v != true {
					t.Errorf("%s.%s is %v", role, k, v)
				}
				reported[role] = append(reported[role], k)
			}
			sort.Strings(reported[role])
		}
		for role, keys := range map[string][]string{"broker": wamp.BrokerFeatures(), "dealer": wamp.DealerFeatures()} {
			sort.Strings(keys)
			if !slices.Equal(reported[role], keys) {
				t.Errorf("%s: announced %v, want %v", role, reported[role], keys)
			}
		}
		if len(reported) != 2 { // ANN-05 and A-14: a router does not announce the callee role
			t.Errorf("announced roles %v, want broker and dealer", roles)
		}
		has := func(role, key string) bool { return slices.Contains(reported[role], key) }
		if has("broker", "session_meta_api") != has("dealer", "session_meta_api") {
			t.Error("the session meta API is announced for only one role")
		}
		if (has("dealer", "progressive_call_results") || has("dealer", "progressive_call_invocations")) &&
			!has("dealer", "call_canceling") {
			t.Error("progressive calls are announced without call_canceling")
		}
	})
}

// The table in wamp-features.md lists exactly the features that WELCOME announces.
func TestANN_01_FeaturePageMatchesWelcome(t *testing.T) {
	text, err := os.ReadFile("../../../docs/reference/wamp-features.md")
	if err != nil {
		t.Fatal(err)
	}
	announced := append(wamp.BrokerFeatures(), wamp.DealerFeatures()...)
	for _, a := range announcements {
		if slices.Contains(tolerated, a.rows) {
			continue
		}
		want := "–"
		if slices.Contains(announced, a.key) {
			want = "yes"
		}
		if !strings.Contains(string(text), "| `"+a.key+"` | "+want+" |") {
			t.Errorf("wamp-features.md does not have %q for %s", want, a.key)
		}
		// The line links to the section of conformance.md that lists the feature's rows and their
		// tests.
		_, line, _ := strings.Cut(string(text), "| `"+a.key+"` |")
		line, _, _ = strings.Cut(line, "\n")
		anchor := strings.ReplaceAll(strings.ToLower(headings(t, "rows.txt")[a.rows+"-01"]), " ", "-")
		link := "[" + a.rows + "](../../internal/testing/conformance/conformance.md#" + anchor + ")"
		if !strings.Contains(line, link) {
			t.Errorf("wamp-features.md does not link %s to %s", a.key, link)
		}
	}
}

// TestWhole checks the coverage rule that the announcement test relies on.
func TestWhole(t *testing.T) {
	all := map[string]string{"AAA-01": "M", "AAA-02": "P", "TMO-07": "O", "TMO-01": "M"}
	for _, c := range []struct {
		feature string
		tested  []string
		want    bool
	}{
		{"AAA", []string{"AAA-01", "AAA-02"}, true}, {"AAA", []string{"AAA-01"}, false}, {"AAA", nil, false},
		{"TMO", []string{"TMO-01"}, true}, {"TMO", []string{"AAA-01"}, false},
	} {
		tested := map[string][]string{}
		for _, id := range c.tested {
			tested[id] = []string{"x.TestX"}
		}
		if got := whole(c.feature, all, tested); got != c.want {
			t.Errorf("%s with tests for %v: %t", c.feature, c.tested, got)
		}
	}
}
