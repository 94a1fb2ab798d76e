package crossbar

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// testComponents are few, so that permissions overlap. One is a prefix of another, because Crossbar
// compares text.
var testComponents = []string{"a", "ab", "b"}

// allPatterns returns every URI of up to four of the components.
func allPatterns(components []string) (uris []string) {
	level := components
	for range 4 {
		uris = append(uris, level...)
		var next []string
		for _, uri := range level {
			for _, c := range components {
				next = append(next, uri+"."+c)
			}
		}
		level = next
	}
	return uris
}

func randomPermission(random *rand.Rand) map[string]any {
	components := make([]string, 1+random.IntN(4))
	for i := range components {
		components[i] = testComponents[random.IntN(len(testComponents))]
		if random.IntN(4) == 0 {
			components[i] = []string{"", "", "", "", "*", "*", "<n>", "B"}[random.IntN(8)]
		}
	}
	allow := map[string]bool{}
	for _, name := range auth.ActionNames {
		allow[name] = random.IntN(3) > 0
	}
	p := map[string]any{
		"uri":      strings.Join(components, "."),
		"allow":    allow,
		"disclose": map[string]bool{"caller": random.IntN(2) == 0},
	}
	if match := []string{"", "exact", "prefix", "prefix", "wildcard"}[random.IntN(5)]; match != "" {
		p["match"] = match
	}
	return p
}

// TestRulesNeverAllowMore compares the rule engine, with the rules that a node reads from the
// result, to the model of Crossbar's permissions. The verdicts on URIs must be equal if the import
// is complete.
func TestRulesNeverAllowMore(t *testing.T) {
	requests := allPatterns(append(slices.Clone(testComponents), ""))
	requests = append(requests, "*", "a.*", "a.*.b", "a.B.a", "a.b.B")
	seeds := uint64(500)
	complete := 0
	if testing.Short() {
		seeds = 100
	}
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 0))
		var permissions []map[string]any
		for range 1 + random.IntN(6) {
			permissions = append(permissions, randomPermission(random))
		}
		role, _ := json.Marshal(map[string]any{"name": "clerk", "permissions": permissions})
		result, c := mustImport(t, router(string(role), joeTicket), testOptions())
		imported := c.Realms[0].Roles[0]
		rules, err := auth.NewRulesWithPrecedence(imported.Rules, imported.Precedence)
		if err != nil || len(c.Warnings) > 0 {
			t.Fatalf("seed %d: %v %q\n%s", seed, err, c.Warnings, result.YAML)
		}
		if result.Complete() {
			complete++
		}
		model := translator{valueReader: valueReader{seenNotes: map[Note]bool{}}}
		parsed, _ := model.parse(role)
		original := model.readPermissions(parsed.get("permissions"))
		for _, uri := range requests {
			if isHiddenByLiteralStar(original, uri) {
				continue
			}

			want := original.permissionFor(uri)
			for _, match := range []wamp.Match{wamp.Exact, wamp.Prefix, wamp.Wildcard} {
				for action := range auth.NumActions {
					if !wamp.ValidURI([]byte(uri), match, false) ||
						(match != wamp.Exact && !patternActions.Has(action)) {
						continue
					}
					got := rules.Decide(action, match, uri)
					allowsMore := (got.Allowed && !want.allow.Has(action)) ||
						(got.Disclose && !want.disclose.Has(action))
					differs := got.Allowed != want.allow.Has(action) ||
						(got.Allowed && got.Disclose != want.disclose.Has(action))
					if allowsMore || (differs && match == wamp.Exact && result.Complete()) {
						t.Fatalf("seed %d: %s %s %q: got %+v\n%s\n%s",
							seed, auth.ActionNames[action], match, uri, got, role, result.YAML)
					}
				}
			}
		}
	}
	if complete < int(seeds/5) {
		t.Errorf("only %d of %d imports are complete, so too few verdicts were compared", complete, seeds)
	}
}

// isHiddenByLiteralStar reports whether Crossbar denies a URI only because it starts with the whole
// text of a permission that has a literal star. No rule can express that.
func isHiddenByLiteralStar(s *permissionSet, uri string) bool {
	p := findByLongestStem(s.exactAndPrefix, uri)
	isHidden := p != nil && p.match != wamp.Prefix && p.uri != uri && s.permissionFor(uri).definedAt == nil
	return isHidden && strings.Contains(p.uri, "*")
}

func TestLiteralStarKeepsWhatBothPermissionsAllow(t *testing.T) {
	const both = `{"call": true, "publish": true}`
	for starAllows, allowsBoth := range map[string]bool{both: true, `{"call": true}`: false} {
		result, c := mustImport(t, router(`{"name": "clerk", "permissions": [
			{"uri": "", "match": "prefix", "allow": `+both+`},
			{"uri": "*", "match": "wildcard", "allow": `+starAllows+`}]}`, joeTicket), testOptions())
		rules := rulesOf(t, c.Realms[0].Roles[0])

		if !rules.Decide(auth.Call, wamp.Exact, "com.app.get").Allowed {
			t.Errorf("with %s, the role may not call:\n%s", starAllows, result.YAML)
		}
		if got := rules.Decide(auth.Publish, wamp.Exact, "com.app.news").Allowed; got != allowsBoth {
			t.Errorf("with %s, publishing is allowed: %v, want %v", starAllows, got, allowsBoth)
		}
		if result.Complete() != allowsBoth {
			t.Errorf("with %s, the import is complete: %v, want %v", starAllows, result.Complete(), allowsBoth)
		}
	}
}

// For com.app.get, Crossbar tries only the wildcard with the longer stem, so the prefix permission
// decides.
func TestSkippedWildcardDisclosesNothing(t *testing.T) {
	result, c := mustImport(t, router(`{"name": "clerk", "permissions": [
		{"uri": "com.*", "allow": {"call": true}},
		{"uri": "com..get", "match": "wildcard", "allow": {"call": true}, "disclose": {"caller": true}},
		{"uri": "com.app..set", "match": "wildcard", "allow": {"call": true}}]}`, joeTicket), testOptions())
	got := rulesOf(t, c.Realms[0].Roles[0]).Decide(auth.Call, wamp.Exact, "com.app.get")
	if got != (auth.Verdict{Allowed: true}) || result.Complete() {
		t.Errorf("got %+v\n%s", got, result.YAML)
	}
}
