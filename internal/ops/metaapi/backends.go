package metaapi

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// describeBackend returns the URL and recent failure of the HTTP backend that serves a procedure,
// or "" if none does.
func describeBackend(realms *route.Realms, realm, procedure string) string {
	if r := realms.Find([]byte(realm)); r != nil {
		if entry := r.FindHTTPProcedure(wamp.Exact, procedure); entry != nil {
			return entry.Describe()
		}
	}
	return ""
}

// describeBackendsOfURI describes the HTTP backends on which requests for a URI depend: its own,
// and those of the realm's authorizers and authenticators.
func describeBackendsOfURI(realms *route.Realms, r *route.Realm, uri string) (lines []string) {
	add := func(kind, realm, procedure string) {
		backend := describeBackend(realms, cmp.Or(realm, r.Name), procedure)
		if line := kind + " " + procedure + ": " + backend; backend != "" && !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}

	add("procedure", "", uri)
	for _, name := range r.RoleNames() {
		if a := r.Role(name).Authorizer; a != nil {
			add("authorizer", a.Realm, a.Procedure)
		}
	}
	for _, a := range r.CurrentAuth().Authenticators() {
		add("authenticator", a.Realm, a.Procedure)
	}

	return lines
}
