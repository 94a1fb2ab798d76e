package crossbar

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// commentWidth is the length at which comments are wrapped.
const commentWidth = 116

// yamlWriter renders a translated configuration. All text from the original passes through scalar,
// quote or printable.
type yamlWriter struct {
	*translator
	accessConfig
	out          bytes.Buffer
	formatSecret func(secret) string
}

func (t *translator) render(a accessConfig, formatSecret func(secret) string) []byte {
	w := &yamlWriter{translator: t, accessConfig: a, formatSecret: formatSecret}
	w.writeNotes()
	w.writeListeners()
	w.writeSettings()
	w.writeAnonymous()
	w.writeUsers()
	w.writeAuthenticators()
	w.writeRealms()
	return w.out.Bytes()
}

// quote returns a double-quoted YAML string. Go's escape sequences are a subset of YAML's.
func quote(s string) string { return strconv.Quote(s) }

var (
	plainScalarPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
	yamlKeywordPattern = regexp.MustCompile(`^(?i:null|true|false|yes|no|on|off|y|n)$`)
)

// quoteIfNeeded returns a YAML string, with quotes unless it is a simple name.
func quoteIfNeeded(s string) string {
	if plainScalarPattern.MatchString(s) && !yamlKeywordPattern.MatchString(s) {
		return s
	}
	return quote(s)
}

func formatFlowList(items []string) string {
	scalars := make([]string, len(items))
	for i, item := range items {
		scalars[i] = quoteIfNeeded(item)
	}
	return "[" + strings.Join(scalars, ", ") + "]"
}

// escapeNonPrinting escapes the characters that could end a comment or control a terminal.
func escapeNonPrinting(s string) string {
	var b strings.Builder
	for _, c := range s {
		if unicode.IsPrint(c) {
			b.WriteRune(c)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(c), "'"))
		}
	}
	return b.String()
}

func (w *yamlWriter) writeLine(format string, a ...any) { fmt.Fprintf(&w.out, format+"\n", a...) }

// writeComment writes wrapped text. The first line starts with prefix, and the others are indented
// as far.
func (w *yamlWriter) writeComment(prefix, text string) {
	line := prefix
	for i, word := range strings.Split(escapeNonPrinting(text), " ") {
		if i > 0 && len(line)+len(word) >= commentWidth {
			w.writeLine("%s", line)
			line = strings.ReplaceAll(prefix, "-", " ")
		}
		line += " " + word
	}
	w.writeLine("%s", line)
}

// startSection starts a paragraph with a comment.
func (w *yamlWriter) startSection(comment string) {
	w.writeLine("")
	w.writeComment("#", comment)
}

func (w *yamlWriter) writeNotes() {
	origin := fmt.Sprintf("Imported from the Crossbar configuration %q. Keep this file private if it contains secrets.",
		w.file)
	w.writeComment("#", origin)
	w.writeComment("#",
		`"Migrating from Crossbar" in the manual lists the differences that apply to every configuration.`)

	for i, n := range w.notes {
		if i == 0 || n.NeedsAction != w.notes[i-1].NeedsAction {
			heading := "Remarks:"
			if n.NeedsAction {
				heading = "TO DO. These parts are not translated, or allow less than before:"
			}
			w.writeLine("#\n# %s", heading)
		}
		w.writeComment("# -", n.String())
	}
}

// needsListenerNames reports whether any login is restricted to some of the listeners.
func (w *yamlWriter) needsListenerNames() bool {
	for _, l := range w.listeners {
		if w.anonymousRoles[l] != w.anonymousRoles[w.listeners[0]] {
			return true
		}
	}

	isScopedUser := func(u scopedEntry[*account]) bool { return len(u.listeners) < len(w.listeners) }
	isScopedAuthenticator := func(a scopedEntry[authenticator]) bool { return len(a.listeners) < len(w.listeners) }
	return slices.ContainsFunc(w.users, isScopedUser) || slices.ContainsFunc(w.authenticators, isScopedAuthenticator)
}

func (w *yamlWriter) writeListeners() {
	w.writeLine("\nlisten:")
	named := w.needsListenerNames()
	for _, l := range w.listeners {
		entry := l.url()
		if named {
			entry = l.name + "=" + entry
		}
		w.writeLine("  - %s%s", quote(entry), trailingComment(l.definedAt.path()))
	}
}

func trailingComment(text string) string {
	if text == "" {
		return ""
	}
	return "  # " + escapeNonPrinting(text)
}

func (w *yamlWriter) writeSettings() {
	s := &w.settings
	for _, setting := range [][2]string{
		{"cert", s.tlsCertFile}, {"key", s.tlsKeyFile}, {"client_ca", s.clientCA}, {"bridge", s.bridgeRealm},
	} {
		if setting[1] != "" {
			w.writeLine("%s: %s", setting[0], quoteIfNeeded(setting[1]))
		}
	}

	if s.longPoll {
		w.writeLine("longpoll: on")
	}
	if s.compress {
		w.writeLine("compress: on")
	}
	if len(w.origins) > 0 {
		w.writeLine("allowed_origins: %s", formatFlowList(w.origins))
	}

	var limits []string
	if s.maxMessageBytes != 0 {
		limits = append(limits, fmt.Sprint("message: ", s.maxMessageBytes))
	}
	if s.maxMessageBytes != 0 && s.maxMessageBytes < defaultFirstMessageBytes {
		limits = append(limits, fmt.Sprint("first_message: ", s.maxMessageBytes))
	}
	if s.pingInterval != 0 {
		limits = append(limits, fmt.Sprint("ping: ", s.pingInterval))
	}
	if s.pongTimeout != 0 {
		limits = append(limits, fmt.Sprint("pong: ", s.pongTimeout))
	}
	if limits != nil {
		w.writeLine("limits: {%s}", strings.Join(limits, ", "))
	}

	if s.adminPort != defaultAdminPort {
		w.writeLine("admin: %s:%d  # a listener has the default port", loopbackHost, s.adminPort)
	}

	w.writeLine("%s", singleNodeSettings)
}

func (w *yamlWriter) writeAnonymous() {
	w.startSection("The role of clients that do not log in.")

	var entries, keywordRoles []string
	isPublic := false
	isUniform := true
	for _, l := range w.listeners {
		role := w.anonymousRoles[l]
		isUniform = isUniform && role == w.anonymousRoles[w.listeners[0]]
		if role == "" {
			continue
		}
		entries = append(entries, quoteIfNeeded(l.name)+": "+quoteIfNeeded(role))
		isPublic = isPublic || l.isPublic()
		if entry := quoteIfNeeded(role) + ": []"; isOnOffKeyword(role) && !slices.Contains(keywordRoles, entry) {
			keywordRoles = append(keywordRoles, entry)
		}
	}

	switch role := w.anonymousRoles[w.listeners[0]]; {
	case entries == nil:
		w.writeLine("anonymous: off")
	case isUniform:
		w.writeLine("anonymous: %s", quoteIfNeeded(role))
	default:
		w.writeLine("anonymous: {%s}", strings.Join(entries, ", "))
	}

	if keywordRoles != nil {
		w.writeComment("#", "Unless these names are listed as roles, anonymous reads them as on or off.")
		w.writeLine("roles: {%s}", strings.Join(keywordRoles, ", "))
	}
	if isPublic {
		w.writeComment("#", "As in Crossbar, anonymous clients can connect from other machines.")
	}
}

// writeScope writes the realms of an entry, and its listeners unless it applies to all.
func (w *yamlWriter) writeScope(realms, listeners []string) {
	w.writeLine("    realms: %s", formatFlowList(realms))
	if len(listeners) < len(w.listeners) {
		w.writeLine("    listeners: %s", formatFlowList(listeners))
	}
}

func (w *yamlWriter) writeUsers() {
	if len(w.users) > 0 {
		w.writeLine("\nusers:")
	}
	for _, u := range w.users {
		if u.entry.comment != "" {
			w.writeComment("  #", u.entry.comment)
		}
		w.writeLine("  - authid: %s", quoteIfNeeded(u.entry.authID))
		w.writeLine("    role: %s", quoteIfNeeded(u.entry.role))
		w.writeScope(u.realms, u.listeners)

		var publicKeys []string
		for _, c := range u.entry.credentials {
			switch {
			case c.method == "cryptosign":
				publicKeys = append(publicKeys, quote(c.secret.literal))
			case c.secretYAMLKey != "":
				w.writeLine("    %s: {%s: %s, %s}",
					c.method, c.secretYAMLKey, w.formatSecret(c.secret), c.parametersYAML)
			case c.parametersYAML != "":
				w.writeLine("    %s: {%s}", c.method, c.parametersYAML)
			default:
				w.writeLine("    %s: %s", c.method, w.formatSecret(c.secret))
			}
		}
		if publicKeys != nil {
			w.writeLine("    cryptosign: [%s]", strings.Join(publicKeys, ", "))
		}
	}
}

func (w *yamlWriter) writeAuthenticators() {
	if len(w.authenticators) == 0 {
		return
	}

	w.startSection(
		"An authenticator may assign the login_roles of a realm. It cannot admit a client under a name in users.",
	)
	w.writeLine("authenticator:")
	for _, a := range w.authenticators {
		w.writeLine("  - procedure: %s", quoteIfNeeded(a.entry.procedure))
		w.writeLine("    methods: [%s]", a.entry.method)
		if a.entry.realm != "" {
			w.writeLine("    realm: %s", quoteIfNeeded(a.entry.realm))
		}
		w.writeScope(a.realms, a.listeners)
	}
}

func (w *yamlWriter) writeRealms() {
	w.startSection("A role may do only what its rules in the realm allow.")
	w.writeLine("unlisted_roles: refuse")
	w.writeLine("realms:")

	var histories []string
	for _, r := range w.realms {
		w.writeLine("  %s:%s", quoteIfNeeded(r.name), trailingComment(r.definedAt.path()))
		w.writeLine("    like: crossbar")
		w.writeLine("    disclose: rules  # clients cannot request the identity of a caller or publisher")
		w.writeLine("    barrier: 1s  # a subscription or registration works on all nodes once it is confirmed")
		if r.strictURI {
			w.writeLine("    strict_uri: true")
		}

		var names []string
		for _, x := range r.roles {
			names = append(names, x.name)
		}
		w.writeLine("    login_roles: %s", formatFlowList(names))
		if len(r.roles) > 0 {
			w.writeLine("    roles:")
		}

		for _, x := range r.roles {
			w.writeRole(x)
		}
		histories = append(histories, r.histories...)
	}

	if histories != nil {
		w.writeLine("\nhistory:")
	}
	for _, history := range histories {
		w.writeLine("  - %s", quote(history))
	}
}

func (w *yamlWriter) writeRole(x *role) {
	if x.authorizer == "" && len(x.rules) == 0 {
		w.writeLine("      %s: []", quoteIfNeeded(x.name))
		return
	}

	w.writeLine("      %s:", quoteIfNeeded(x.name))
	if x.authorizer != "" {
		w.writeLine("        authorizer: %s", quoteIfNeeded(x.authorizer))
	}
	if slices.ContainsFunc(x.rules, func(r rule) bool { return r.Match == wamp.Wildcard }) {
		w.writeLine("        precedence: wildcard_first")
	}
	if len(x.rules) > 0 {
		w.writeLine("        rules:")
	}
	for _, r := range x.rules {
		w.writeLine("          - %s%s", formatRule(r.Rule), trailingComment(r.comment))
	}
}

var disclosureNames = [auth.NumActions]string{auth.Call: "caller", auth.Publish: "publisher"}

func formatRule(r auth.Rule) string {
	text := "uri: " + quoteIfNeeded(r.URI)
	if r.Match != wamp.Exact {
		text += ", match: " + r.Match.String()
	}
	text += formatActions("allow", r.Allow, auth.ActionNames)
	text += formatActions("deny", r.Deny, auth.ActionNames)
	text += formatActions("disclose", r.Disclose, disclosureNames)
	return "{" + text + "}"
}

// formatActions returns the entry of a rule for a set of actions, with a leading comma, or "" if
// the set is empty.
func formatActions(key string, set auth.Actions, names [auth.NumActions]string) string {
	var items []string
	for action := range auth.NumActions {
		if set.Has(action) {
			items = append(items, names[action])
		}
	}
	if items == nil {
		return ""
	}
	return ", " + key + ": " + formatFlowList(items)
}
