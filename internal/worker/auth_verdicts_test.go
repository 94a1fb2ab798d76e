package worker

import (
	"reflect"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// TestVerdictCacheDistinguishesKeys checks that verdicts are cached separately by action, match
// policy, role and URI.
func TestVerdictCacheDistinguishesKeys(t *testing.T) {
	one, err := auth.NewRules([]auth.Rule{{URI: "a.b", Match: wamp.Exact, Allow: auth.ActionsOf(auth.Subscribe)}})
	if err != nil {
		t.Fatal(err)
	}
	two, err := auth.NewRules([]auth.Rule{
		{URI: "a.b", Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Subscribe, auth.Call)},
	})
	if err != nil {
		t.Fatal(err)
	}
	v := verdictCache{}
	for range 2 {
		for _, c := range []struct {
			key  verdictKey
			want bool
		}{
			{verdictKey{one, auth.Subscribe, wamp.Exact, "a.b"}, true},
			{verdictKey{one, auth.Call, wamp.Exact, "a.b"}, false},
			{verdictKey{one, auth.Subscribe, wamp.Prefix, "a.b"}, false},
			{verdictKey{one, auth.Subscribe, wamp.Exact, "a.bc"}, false},
			{verdictKey{two, auth.Subscribe, wamp.Exact, "a.bc"}, true},
			{verdictKey{two, auth.Call, wamp.Exact, "a.b"}, true},
			{verdictKey{two, auth.Subscribe, wamp.Prefix, "a.b"}, true},
			{verdictKey{two, auth.Subscribe, wamp.Wildcard, "a.b."}, true},
			{verdictKey{two, auth.Subscribe, wamp.Wildcard, "a."}, false},
		} {
			if got := v.get(c.key).Allowed; got != c.want {
				t.Errorf("the cached verdict for %s %v %q has allowed=%v, want %v",
					auth.ActionNames[c.key.action], c.key.match, c.key.uri, got, c.want)
			}
		}
	}
	// The URI points into the message buffer, which is reused afterwards.
	message := []byte("a.b.message")
	v.get(verdictKey{two, auth.Call, wamp.Exact, wamp.UnsafeString(message)})
	copy(message, "overwritten")
	if _, kept := v[verdictKey{two, auth.Call, wamp.Exact, "a.b.message"}]; !kept {
		t.Error("the cache key aliases the message buffer")
	}
}

// The procedures that need an explicit rule are the same ones that a role without rules may not
// call.
func TestAdministrativeProceduresNeedExplicitRule(t *testing.T) {
	end := reflect.ValueOf((*Worker).mayAdminister).Pointer()
	for uri, b := range metaProcedures {
		if got := reflect.ValueOf(b.checkPermission).Pointer() == end; got != auth.IsPrivileged(uri) {
			t.Errorf("%s: privileged in metaProcedures: %v, in the rules: %v", uri, got, auth.IsPrivileged(uri))
		}
	}
}
