package route

import (
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/wamp"
)

// SetRevocations replaces the revocations that Revoked checks. Only the cluster loop may call it.
func (r *Realms) SetRevocations(s *revocation.Snapshot) { r.revocations.Store(s) }

// Revoked reports whether the principal has authenticated with a token that is revoked in the
// realm.
func (r *Realms) Revoked(realm string, p *auth.Principal) bool {
	t := p.Origin.Token
	return p.AuthProvider == auth.ProviderToken && r.revocations.Load().Revoked(realm, p.AuthID, t.ID, t.Issued)
}

// SetRevocationHorizon replaces the horizon that MayBeRevoked checks. Only the cluster loop may
// call it.
func (r *Realms) SetRevocationHorizon(h revocation.Horizon) { r.revocationHorizon.Store(&h) }

// MayBeRevoked reports whether the principal has authenticated with a token whose revocation may
// have been lost. It then also returns the time since which the node has all revocations of the
// realm.
func (r *Realms) MayBeRevoked(realm *Realm, p *auth.Principal) (horizon int64, mayBe bool) {
	h := r.revocationHorizon.Load()
	if h == nil || p.AuthProvider != auth.ProviderToken || !realm.accessConfig.Load().allowsRevoking {
		return 0, false
	}

	horizon = h.Of(r.Policy().RevocationScope(realm.Name))
	return horizon, revocation.PrecedesHorizon(p.Origin.Token.Issued, horizon)
}

// allowsRevoking reports whether rules, which may be nil, have the exact rule that a revocation
// needs.
func allowsRevoking(rules *auth.Rules) bool {
	return rules != nil && (rules.AllowsExactly(auth.Call, wamp.ProcedureRevokeUser) ||
		rules.AllowsExactly(auth.Call, wamp.ProcedureRevokeToken))
}

// RevocationScope returns the key in revocation.Horizon.ByScope for a realm's name or a template's
// pattern. A configured realm is a scope of its own, and the realms of a template share one.
func (p *Policy) RevocationScope(name string) string {
	if scope, isTemplate := p.scopeByTemplate[name]; isTemplate {
		return scope
	}
	if t := p.matchingTemplate(name); t != nil && p.configByRealmName[name] == nil {
		return p.scopeByTemplate[t.Pattern]
	}
	return name
}

// templateScopes returns the scope of each template: its pattern, and the realms and templates that
// override it without being durable, separated by spaces. A disk lacks their revocations, so its
// horizon must not apply once the template covers them. Stores hold these keys, so their format
// must not change.
func templateScopes(configs []RealmConfig, templates []RealmTemplate) map[string]string {
	scopes := map[string]string{}
	var volatileTemplates []string

	for i := range templates {
		t := &templates[i]
		exceptions := slices.Clone(volatileTemplates)
		for j := range configs {
			if c := &configs[j]; !c.Durable && wamp.MatchesRealmTemplate(t.Pattern, c.Name) {
				exceptions = append(exceptions, c.Name)
			}
		}
		slices.Sort(exceptions)
		scopes[t.Pattern] = strings.Join(append([]string{t.Pattern}, exceptions...), " ")

		if !t.Durable {
			volatileTemplates = append(volatileTemplates, t.Pattern)
		}
	}
	return scopes
}

// BeginQuarantine announces that the workers are about to be told to withhold the peers' data from
// their sessions. It returns the number of that quarantine, counting from 1. Only the cluster loop
// may call it.
func (r *Realms) BeginQuarantine() uint64 { return r.quarantineNumber.Add(1) }

// QuarantineNumber returns the latest result of BeginQuarantine, or 0.
func (r *Realms) QuarantineNumber() uint64 { return r.quarantineNumber.Load() }

// Revocations returns the current revocations. Any goroutine may call it.
func (r *Realms) Revocations() *revocation.Snapshot { return r.revocations.Load() }
