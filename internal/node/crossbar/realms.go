package crossbar

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// The roles that Crossbar accepts in every realm, even if the realm does not define them.
const (
	roleAnonymous = "anonymous" // the default role; it may do nothing unless the realm defines it
	roleTrusted   = "trusted"   // may do everything, and cannot be redefined
)

// defaultHistoryEvents is the length of an event history in Crossbar if the store sets no limit.
const defaultHistoryEvents = 100

// realm is a translated realm.
type realm struct {
	definedAt *configValue
	worker    *configValue
	name      string
	strictURI bool
	roles     []*role
	histories []string // values of the option history
	// authServiceRole is the role that was generated for the realm's authenticators and
	// authorizers, or nil.
	authServiceRole *role
}

// role is a translated role of one realm.
type role struct {
	definedAt   *configValue // nil if the original does not define the role
	name        string
	authorizer  string
	permissions *permissionSet // nil if the role has an authorizer
	rules       []rule
}

func findRealm(realms []*realm, name string) *realm {
	if i := slices.IndexFunc(realms, func(r *realm) bool { return r.name == name }); i >= 0 {
		return realms[i]
	}
	return nil
}

func (r *realm) findRole(name string) *role {
	if i := slices.IndexFunc(r.roles, func(x *role) bool { return x.name == name }); i >= 0 {
		return r.roles[i]
	}
	return nil
}

// admitsRole reports whether clients with the role may join. It defines Crossbar's built-in role
// trusted on first use.
func (r *realm) admitsRole(name string) bool {
	if name == roleTrusted && r.findRole(name) == nil {
		everything := auth.Rule{Match: wamp.Prefix, Allow: allActions, Disclose: sendingActions}
		r.roles = append(r.roles, &role{name: name, rules: []rule{{Rule: everything, comment: "built into Crossbar"}}})
	}
	return r.findRole(name) != nil
}

// spreadAnonymousRole gives all realms of a worker the role anonymous if any has it, because
// Crossbar admits that role everywhere. If none has it, its clients could do nothing, which does
// not justify an open port.
func spreadAnonymousRole(realms []*realm) {
	hasRole := func(r *realm) bool { return r.findRole(roleAnonymous) != nil }
	if !slices.ContainsFunc(realms, hasRole) {
		return
	}
	for _, r := range realms {
		if !hasRole(r) {
			r.roles = append(r.roles, &role{name: roleAnonymous, permissions: &permissionSet{}})
		}
	}
}

// readRealm returns the translation of a worker's realm, or nil if it is left out.
func (t *translator) readRealm(v, worker *configValue) *realm {
	t.countRealmRoleOrService(v)
	name := t.asString(t.requiredEntry(v, "name"))
	if t.err != nil {
		return nil
	}

	if strings.ContainsAny(name, ",*") || !isPlainName(name) || checkServeFlags("--realm="+name) != nil {
		t.fail(v.get("name"),
			"%q is not a valid realm name: use dot-separated components without spaces, commas, * or #", name)
	}
	if rlinks := v.get("rlinks"); len(t.listItems(rlinks)) > 0 {
		t.addTodo(rlinks, "kleeblatt has no router links. Join the nodes into a cluster instead.")
	}
	if first := findRealm(t.realms, name); first != nil {
		return t.mergeRealm(first, v, worker)
	}

	t.reportUnknownKeys(v, "id", "name", "roles", "options", "store", "rlinks")
	options := v.get("options")
	t.reportUnknownKeys(options, "uri_check", "enable_meta_api", "event_dispatching_chunk_size")
	t.ignoreKeys(options, "event_dispatching_chunk_size")

	r := &realm{definedAt: v, worker: worker, name: name, strictURI: t.asString(options.get("uri_check")) == "strict"}
	for _, roleValue := range t.listItems(v.get("roles")) {
		t.readRole(r, roleValue)
	}
	if enabled := options.get("enable_meta_api"); enabled != nil && !t.asBool(enabled) {
		for _, x := range r.roles {
			x.rules = withoutMetaCalls(x)
		}
	}

	t.readEventHistories(r, v.get("store"))
	t.realms = append(t.realms, r)
	return r
}

// mergeRealm handles a realm whose name an earlier worker has used. Crossbar keeps the two apart,
// so they become one only if that gives no client new peers: the realms are linked, or the workers
// share their ports.
func (t *translator) mergeRealm(first *realm, v, worker *configValue) *realm {
	isLinked := len(t.listItems(v.get("rlinks"))) > 0 && len(t.listItems(first.definedAt.get("rlinks"))) > 0
	sharesPorts := worker.get("transports").equal(first.worker.get("transports"))
	isEqual := v.get("roles").equal(first.definedAt.get("roles")) &&
		v.get("options").equal(first.definedAt.get("options"))
	if isEqual && (isLinked || sharesPorts) {
		t.addRemark(v, "The realm is merged with %s, because one node uses all CPUs.", first.definedAt.path())
		return first
	}

	t.addTodo(v,
		"The realm and its logins are not translated, because %s has the same name and a node has one realm per name. "+
			"Rename it, or import this worker separately for another node.", first.definedAt.path())
	return nil
}

// isPlainName reports whether a name is not empty, and has only visible characters and inner
// spaces. The configuration trims other names, which could make two of them equal.
func isPlainName(name string) bool {
	isInvisible := func(c rune) bool { return !unicode.IsPrint(c) }
	return name != "" && name == strings.TrimSpace(name) && !strings.ContainsFunc(name, isInvisible)
}

func (t *translator) readRole(r *realm, v *configValue) {
	t.countRealmRoleOrService(v)
	x := &role{definedAt: v, name: t.asString(t.requiredEntry(v, "name"))}
	authorizer := v.get("authorizer")
	permissions := v.get("permissions")

	switch {
	case t.err != nil:
		return
	case !isPlainName(x.name):
		t.fail(v.get("name"), "the name %q is empty, or has invisible characters or outer spaces: rename the role",
			x.name)
	case x.name == roleTrusted:
		t.fail(v.get("name"), "Crossbar reserves the name trusted: rename the role")
	case r.findRole(x.name) != nil:
		t.fail(v.get("name"), "the realm has two roles named %q: remove one of them", x.name)
	case authorizer != nil && permissions != nil:
		t.fail(v, "a role cannot have both an authorizer and permissions: remove one of them")
	case authorizer != nil:
		x.authorizer = t.readProcedureURI(authorizer)
	case permissions != nil:
		x.permissions = t.readPermissions(permissions)
		x.rules = t.translatePermissions(v, x.permissions)
	case t.asBool(v.get("allow-by-default")):
		x.rules = []rule{{Rule: auth.Rule{Match: wamp.Prefix, Allow: allActions}, comment: "allow-by-default"}}
	default:
		x.permissions = &permissionSet{}
	}

	t.reportUnknownKeys(v, "id", "name", "authorizer", "permissions", "allow-by-default")
	r.roles = append(r.roles, x)
}

// readProcedureURI returns the URI of an authenticator or authorizer.
func (t *translator) readProcedureURI(v *configValue) string {
	uri := t.asString(v)
	isValid := len(uri) <= wamp.MaxURIBytes && wamp.ValidURI([]byte(uri), wamp.Exact, false) &&
		!wamp.IsReservedURI([]byte(uri))
	if v != nil && (!isValid || isOnOffKeyword(uri)) {
		t.fail(v, "%q is not the URI of a procedure that a client can register", uri)
	}
	return uri
}

// withoutMetaCalls returns the rules of a role in a realm whose meta API is disabled.
func withoutMetaCalls(x *role) []rule {
	const metaPrefix = "wamp."
	call := auth.ActionsOf(auth.Call)
	var rules []rule
	for _, r := range x.rules {
		if strings.HasPrefix(r.URI, metaPrefix) {
			r.Allow &^= call
			r.Disclose &^= call
		}
		if r.Allow|r.Deny != 0 {
			rules = append(rules, r)
		}
	}

	denial := rule{
		Rule:    auth.Rule{URI: metaPrefix, Match: wamp.Prefix, Deny: call},
		comment: "enable_meta_api is false",
	}
	return withoutRedundantRules(append(rules, denial))
}

// readEventHistories translates the event histories of a realm.
func (t *translator) readEventHistories(r *realm, store *configValue) {
	if store == nil || store.kind == kindNull {
		return
	}

	if storeType := t.asString(store.get("type")); storeType != "memory" {
		t.addTodo(store, "The store of type %q is not translated, so histories are kept in memory. "+
			"To keep them on disk, set data to a directory.", storeType)
	}
	if queue := store.get("call-queue"); queue != nil {
		t.addTodo(queue,
			"kleeblatt has no such setting. Check how your callers behave when all callees are at their "+
				"concurrency limit.")
	}

	defaultEvents := t.asNonNegativeInt(store.get("limit"), defaultHistoryEvents)
	seen := map[string]bool{}
	for _, v := range t.listItems(store.get("event-history")) {
		topic := t.asString(t.requiredEntry(v, "uri"))
		subscription := fmt.Sprintf("%s,%s,match=%s",
			r.name, topic, cmp.Or(t.asString(v.get("match")), wamp.Exact.String()))
		history := fmt.Sprintf("%s,events=%d", subscription, t.asNonNegativeInt(v.get("limit"), defaultEvents))

		switch {
		case strings.Count(subscription, ",") != 2 || checkServeFlags("--realm="+r.name, "--history="+history) != nil:
			t.addTodo(v, "kleeblatt does not accept the URI, match or limit of this history. Add it under history.")
		case !seen[subscription]:
			seen[subscription] = true
			r.histories = append(r.histories, history)
		}
	}
}
