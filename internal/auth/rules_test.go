package auth

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"kleeblatt/internal/wamp"
)

// The reference model for pattern relations enumerates all URIs over a small alphabet, and compares
// the sets that patterns match. The URIs have one more letter, one more component and longer
// components than the patterns, so that every wildcard has something to match.
var (
	universe = paths([]string{"a", "b", "c", "ab", "ac", "abc"}, 4)
	patterns = allPatterns()
	members  = func() (sets [][]bool) {
		for _, p := range patterns {
			set := make([]bool, len(universe))
			for i, uri := range universe {
				set[i] = holds(p.match, p.uri, uri)
			}
			sets = append(sets, set)
		}
		return sets
	}()
)

func paths(components []string, most int) (all []string) {
	level := []string{""}
	for n := range most {
		var next []string
		for _, before := range level {
			for _, c := range components {
				if n > 0 {
					next = append(next, before+"."+c)
				} else {
					next = append(next, c)
				}
			}
		}
		all = append(all, next...)
		level = next
	}
	return all
}

func allPatterns() (all []pattern) {
	for _, uri := range paths([]string{"a", "b", "ab"}, 3) {
		all = append(all, pattern{uri, wamp.Exact}, pattern{uri, wamp.Prefix})
		if strings.Count(uri, ".") < 2 {
			all = append(all, pattern{uri + ".", wamp.Prefix})
		}
	}
	all = append(all, pattern{"", wamp.Prefix})
	for _, uri := range paths([]string{"", "a", "b", "ab"}, 3) {
		all = append(all, pattern{uri, wamp.Wildcard})
	}
	return all
}

// holds is an independent implementation of exact, prefix and wildcard matching (URI-07, PBS-02,
// PBS-03).
func holds(m wamp.Match, p, uri string) bool {
	switch m {
	case wamp.Exact:
		return p == uri
	case wamp.Prefix:
		return len(uri) >= len(p) && uri[:len(p)] == p
	}
	a := strings.Split(p, ".")
	b := strings.Split(uri, ".")
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i] != "" && a[i] != b[i] {
			return false
		}
	}
	return true
}

// TestPatternsAgainstEnumeration checks covers and meets against the enumerated sets, for every
// pair of patterns.
func TestPatternsAgainstEnumeration(t *testing.T) {
	for i, p := range patterns {
		for j, q := range patterns {
			covers := true
			meets := false
			for k, in := range members[j] {
				covers = covers && (!in || members[i][k])
				meets = meets || (in && members[i][k])
			}
			a := patternOf(p.match, p.uri)
			b := patternOf(q.match, q.uri)
			if got := a.covers(b); got != covers {
				t.Errorf("%v %q covers %v %q: %v", p.match, p.uri, q.match, q.uri, got)
			}
			if got := a.overlaps(b); got != meets {
				t.Errorf("%v %q meets %v %q: %v", p.match, p.uri, q.match, q.uri, got)
			}
		}
	}
}

func drawRules(t *rapid.T) (list []Rule) {
	for range rapid.IntRange(0, 6).Draw(t, "rules") {
		p := rapid.SampledFrom(patterns).Draw(t, "pattern")
		x := Rule{URI: p.uri, Match: p.match}
		if rapid.Bool().Draw(t, "denies") {
			x.Deny = ActionsOf(Subscribe)
		} else {
			x.Allow = ActionsOf(Subscribe)
		}
		if rapid.IntRange(0, 4).Draw(t, "other") == 0 {
			x.Allow, x.Deny = 0, ActionsOf(Call) // a rule that does not affect subscribing
		}
		list = append(list, x)
	}
	return list
}

// expected is a reference implementation of Decide for one URI. It finds the highest matching rank,
// and denies if any rule of that rank does.
func expected(list []Rule, a Action, uri string) bool {
	rank := func(x Rule) int {
		switch {
		case x.Match == wamp.Prefix:
			return len(x.URI) + 1
		case x.Match == wamp.Exact || !slices.Contains(strings.Split(x.URI, "."), ""):
			return 1 << 20
		}
		return 0
	}
	best := -1
	allowed := false
	for _, x := range list {
		if (x.Allow | x.Deny).Has(a) && holds(x.Match, x.URI, uri) {
			switch r := rank(x); {
			case r > best:
				best = r
				allowed = x.Allow.Has(a)
			case r == best:
				allowed = allowed && x.Allow.Has(a)
			}
		}
	}
	return allowed
}

// TestRulesAgainstEnumeration checks that a URI follows its most specific rule. A pattern is
// granted if one rule allows all its URIs and none denies any, which implies that each URI alone
// would be granted (AZN-03).
func TestRulesAgainstEnumeration(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		list := drawRules(t)
		r, err := NewRules(list)
		if err != nil {
			t.Fatal(err)
		}
		for _, uri := range universe {
			if got, want := r.Decide(Subscribe, wamp.Exact, uri).Allowed, expected(list, Subscribe, uri); got != want {
				t.Fatalf("%q: %v, want %v", uri, got, want)
			}
		}
		at := rapid.IntRange(0, len(patterns)-1).Draw(t, "asked")
		p := patterns[at]
		got := r.Decide(Subscribe, p.match, p.uri).Allowed
		if patternOf(p.match, p.uri).match == wamp.Exact {
			if got != expected(list, Subscribe, p.uri) {
				t.Fatalf("%v %q matches a single URI, but gets a different verdict: %v", p.match, p.uri, got)
			}
			return
		}
		want := false
		for _, x := range list {
			all := true
			for k, in := range members[at] {
				routerProof := in && holds(x.Match, x.URI, universe[k])
				all = all && in == routerProof
				if routerProof && x.Deny.Has(Subscribe) {
					if got {
						t.Fatalf("%v %q is granted, though %q is denied", p.match, p.uri, universe[k])
					}
					return
				}
			}
			want = want || (all && x.Allow.Has(Subscribe))
		}
		if got != want {
			t.Fatalf("%v %q: %v, want %v", p.match, p.uri, got, want)
		}
		for k, in := range members[at] {
			if got && in && !expected(list, Subscribe, universe[k]) {
				t.Fatalf("%v %q leaks %q", p.match, p.uri, universe[k])
			}
		}
	})
}

// TestRulesByExample checks the verdicts for a typical set of rules.
func TestRulesByExample(t *testing.T) {
	r, err := NewRules([]Rule{
		{URI: "com.", Match: wamp.Prefix, Allow: ActionsOf(Call, Publish, Subscribe)},
		{URI: "com.secret.", Match: wamp.Prefix, Deny: ActionsOf(Subscribe, Call)},
		{URI: "com.secret.door", Allow: ActionsOf(Call), Disclose: ActionsOf(Call)},
		{URI: "com..log", Match: wamp.Wildcard, Deny: ActionsOf(Publish)},
		{URI: "org.a", Allow: ActionsOf(Publish)},
		{URI: "org.a", Deny: ActionsOf(Publish)},
		{URI: "net..log", Match: wamp.Wildcard, Allow: ActionsOf(Subscribe, Register)},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		action Action
		match  wamp.Match
		uri    string
		want   Verdict
	}{
		{Call, wamp.Exact, "com.x", Verdict{Allowed: true}},
		{Register, wamp.Exact, "com.x", Verdict{Silent: true}},
		{Call, wamp.Exact, "com.secret.x", Verdict{}},
		{Publish, wamp.Exact, "com.secret.x", Verdict{Allowed: true}},
		{Call, wamp.Exact, "com.secret.door", Verdict{Allowed: true, Disclose: true}},
		{Publish, wamp.Exact, "com.x.log", Verdict{Allowed: true}}, // a prefix is more specific than a wildcard
		{Publish, wamp.Exact, "org.a", Verdict{}},
		{Publish, wamp.Exact, "org.b", Verdict{Silent: true}},
		{Subscribe, wamp.Prefix, "", Verdict{}},
		{Subscribe, wamp.Prefix, "com", Verdict{}},
		{Subscribe, wamp.Prefix, "com.", Verdict{}},
		{Subscribe, wamp.Prefix, "com.open", Verdict{Allowed: true}},
		{Subscribe, wamp.Prefix, "com.sec", Verdict{}},
		{Subscribe, wamp.Wildcard, "com.x.", Verdict{Allowed: true}},
		{Subscribe, wamp.Wildcard, "com..x", Verdict{}},
		{Subscribe, wamp.Wildcard, "net.x.log", Verdict{Allowed: true}},
		{Register, wamp.Wildcard, "net..log", Verdict{Allowed: true}},
		{Register, wamp.Wildcard, "net..", Verdict{Silent: true}},
	} {
		if got := r.Decide(c.action, c.match, c.uri); got != c.want {
			t.Errorf("%s %v %q: %+v, want %+v", ActionNames[c.action], c.match, c.uri, got, c.want)
		}
	}
	if none, _ := NewRules(nil); none.Decide(Call, wamp.Exact, "a").Allowed {
		t.Error("a role with an empty list of rules may call")
	}
	for _, bad := range [][]Rule{
		{{URI: "", Match: wamp.Exact}}, {{URI: "a..b", Match: wamp.Prefix}}, {{URI: "a b"}}, make([]Rule, MaxRules+1),
	} {
		if _, err := NewRules(bad); err == nil {
			t.Errorf("%d invalid rules, the first for %q, were accepted", len(bad), bad[0].URI)
		}
	}
}

func TestDecideAllocs(t *testing.T) {
	r, err := NewRules([]Rule{
		{URI: "a..c", Match: wamp.Wildcard, Allow: ActionsOf(Call)},
		{URI: "b", Match: wamp.Prefix, Deny: ActionsOf(Call)},
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() {
		if !r.Decide(Call, wamp.Exact, "a.b.c").Allowed || r.Decide(Call, wamp.Wildcard, "a.b..").Allowed {
			t.Error("wrong")
		}
	}); n != 0 {
		t.Errorf("a decision allocates %v times", n)
	}
}

// A catch-all rule of any rank does not allow the procedures that kill sessions or revoke entries.
// A rule in their namespace does.
func TestPrivilegedProceduresNeedExplicitRule(t *testing.T) {
	all := Rule{Match: wamp.Prefix, Allow: ActionsOf(Call)}
	anything := Rule{URI: "..", Match: wamp.Wildcard, Allow: ActionsOf(Call)}
	for _, c := range []struct {
		rules []Rule
		uri   string
		want  Verdict
	}{
		{[]Rule{all, anything}, "wamp.session.kill", Verdict{Silent: true}},
		{[]Rule{all}, "wamp.registration.remove_callee", Verdict{Silent: true}},
		{[]Rule{all}, "wamp.subscription.remove_subscriber", Verdict{Silent: true}},
		{[]Rule{all}, "kleeblatt.cluster.forget", Verdict{Silent: true}},
		{[]Rule{all}, "wamp.session.count", Verdict{Allowed: true}},
		{
			[]Rule{all, {URI: "wamp", Match: wamp.Prefix, Allow: ActionsOf(Call)}}, "wamp.session.kill_all",
			Verdict{Silent: true},
		},
		{
			[]Rule{all, {URI: "wamp.", Match: wamp.Prefix, Allow: ActionsOf(Call)}}, "wamp.session.kill_all",
			Verdict{Allowed: true},
		},
		{
			[]Rule{all, {URI: "wamp.session.", Match: wamp.Wildcard, Allow: ActionsOf(Call)}}, "wamp.session.kill",
			Verdict{Allowed: true},
		},
		{
			[]Rule{all, {URI: "wamp..kill_by_authid", Match: wamp.Wildcard, Allow: ActionsOf(Call)}},
			"wamp.session.kill_by_authid", Verdict{Allowed: true},
		},
		{[]Rule{all, {URI: "wamp.session.kill", Allow: ActionsOf(Call)}}, "wamp.session.kill", Verdict{Allowed: true}},
		{
			[]Rule{all, {URI: "wamp.session.kill", Allow: ActionsOf(Call)}}, "wamp.session.kill_all",
			Verdict{Silent: true},
		},
		{
			[]Rule{
				{Match: wamp.Prefix, Deny: ActionsOf(Call)},
				{URI: "wamp.session.", Match: wamp.Wildcard, Allow: ActionsOf(Call)},
			}, "wamp.session.kill", Verdict{},
		},
	} {
		r, err := NewRules(c.rules)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Decide(Call, wamp.Exact, c.uri); got != c.want {
			t.Errorf("%v: %s: %+v, want %+v", c.rules, c.uri, got, c.want)
		}
	}
}

func TestNoRuleDeniesTheCallsOfAMove(t *testing.T) {
	rules, err := NewRules([]Rule{
		{URI: "", Match: wamp.Prefix, Deny: ActionsOf(Call)},
		{URI: wamp.ProcedureReplace, Match: wamp.Exact, Deny: ActionsOf(Call)},
	})
	if err != nil {
		t.Fatal(err)
	}

	for procedure, want := range map[string]Verdict{
		wamp.ProcedureUnconfirmed: {Allowed: true},
		wamp.ProcedureReplace:     {Allowed: true},
		wamp.ProcedureResume:      {},
		wamp.ProcedureFlush:       {},
	} {
		if got := rules.Decide(Call, wamp.Exact, procedure); got != want {
			t.Errorf("the verdict on %s is %+v, want %+v", procedure, got, want)
		}
	}
}
