package config

import (
	"crypto/x509"
	"encoding/base64"
	"net"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// HTTPProcedure is a procedure, or a prefix of procedures, that a URL serves.
type HTTPProcedure struct {
	Realm          string // a realm or a realm template
	Procedure      string
	Match          wamp.Match // Exact or Prefix
	DiscloseCaller bool

	URL         string
	SigningKeys []auth.Secret // the decoded secrets
	Headers     map[string]auth.Secret
	CACerts     []*x509.Certificate // nil selects the system's CAs
	AllowHTTP   bool                // plain HTTP may leave this host

	Timeout          time.Duration
	Concurrency      int
	IsPaced          bool // the entry does not set concurrency
	QueueLength      int
	MaxResponseBytes int
}

// httpProceduresKey is the top-level YAML key under which the entries are listed. It has no
// command-line flag.
const httpProceduresKey = "http_procedures"

const (
	// maxHTTPProcedures limits the entries, because a call is compared with each one of its realm.
	maxHTTPProcedures = 1024

	defaultHTTPTimeout       = 10 * time.Second
	defaultHTTPConcurrency   = 64
	defaultHTTPQueueLength   = 10000
	defaultHTTPResponseBytes = 1 << 20

	// Standard Webhooks specifies the prefix and the sizes of a secret.
	signingSecretPrefix                    = "whsec_"
	minSigningKeyBytes, maxSigningKeyBytes = 24, 64
	maxSigningKeyCount                     = 8
)

var (
	httpProcedureKeys = []string{
		"realm", "procedure", "match", "url", "secret", "headers", "ca", "allow_http", "disclose_caller", "timeout",
		"concurrency", "queue", "max_response",
	}
	// reservedHeaders cannot be configured. With an idempotency key, net/http would repeat
	// requests.
	reservedHeaders = []string{
		"Webhook-Id", "Webhook-Timestamp", "Webhook-Signature", "Content-Type", "Content-Length", "Content-Encoding",
		"Accept-Encoding",
		"Transfer-Encoding", "Connection", "Upgrade", "Expect", "Trailer", "Idempotency-Key", "X-Idempotency-Key",
	}
)

func (r *yamlReader) readHTTPProcedures(at location, n ast.Node) {
	seq, ok := n.(*ast.SequenceNode)
	if !ok || len(seq.Values) > maxHTTPProcedures {
		r.parser.addProblem(at,
			"http_procedures takes a list of up to %d entries: "+
				"- {realm: REALM, procedure: URI, url: URL, secret: {file: PATH}}",
			maxHTTPProcedures)
		return
	}

	for _, v := range seq.Values {
		earlierProblemCount := len(r.parser.problems)
		x := r.readHTTPProcedure(v)
		if len(r.parser.problems) == earlierProblemCount {
			r.parser.config.httpProcedures = append(r.parser.config.httpProcedures, x)
			r.parser.httpProcedureLocations = append(r.parser.httpProcedureLocations, r.locationOf(v))
		}
	}
}

func (r *yamlReader) readHTTPProcedure(n ast.Node) HTTPProcedure {
	x := HTTPProcedure{
		DiscloseCaller: true, Timeout: defaultHTTPTimeout, Concurrency: defaultHTTPConcurrency,
		QueueLength:      defaultHTTPQueueLength,
		MaxResponseBytes: defaultHTTPResponseBytes, IsPaced: true,
	}
	r.forEachKey(n, "an entry of http_procedures", httpProcedureKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "match":
			x.Match = r.readMatchPolicy(at, v)
		case "url":
			x.URL = r.readBackendURL(at, v)
		case "secret":
			x.SigningKeys = r.readSigningKeys(at, v)
		case "headers":
			x.Headers = r.readHeaders(at, v)
		default:
			if text := r.readString(k, at, v); text != "" {
				if k == "ca" {
					text = r.resolvePath(text)
				}
				if err := x.set(k, text); err != nil {
					r.parser.addProblem(at, "%s: %v", k, err)
				}
			}
		}
	})
	return x
}

// set parses the value of a key that takes one scalar.
func (p *HTTPProcedure) set(key, value string) (err error) {
	switch key {
	case "realm":
		p.Realm = value
	case "procedure":
		p.Procedure = value
	case "ca":
		_, p.CACerts, err = ReadCertificates(value)
	case "allow_http":
		err = setBool(&p.AllowHTTP, value)
	case "disclose_caller":
		err = setBool(&p.DiscloseCaller, value)
	case "timeout":
		err = durationOption(func(*Config) *duration { return &p.Timeout }, 10*ms, 5*minute)(nil, value)
	case "concurrency":
		p.IsPaced = false
		err = intOption(func(*Config) *int { return &p.Concurrency }, 1, 4096)(nil, value)
	case "queue":
		err = intOption(func(*Config) *int { return &p.QueueLength }, 1, 1_000_000)(nil, value)
	case "max_response":
		err = bytesOption(func(*Config) *int { return &p.MaxResponseBytes }, 1<<10, 16<<20)(nil, value)
	}
	return err
}

// readBackendURL returns a normalized URL. Its errors omit the value, which may contain
// credentials.
func (r *yamlReader) readBackendURL(at location, n ast.Node) string {
	text := r.readString("url", at, n)
	if strings.ContainsAny(text, "?@") {
		r.parser.secretYAMLNodes[n] = true
	}

	switch u, err := url.Parse(text); {
	case text == "":
		return ""
	case strings.ContainsAny(text, "{}"):
		r.parser.addProblem(at, "url cannot have placeholders: read the realm and procedure from the request's body")
	case err != nil, u.Scheme != "http" && u.Scheme != "https", !validHost(u.Hostname()),
		u.Port() != "" && checkHostPort(u.Host) != nil, strings.ContainsAny(text, "# "):
		r.parser.addProblem(at, "url is not valid: use https://HOST/PATH")
	case u.User != nil:
		r.parser.addProblem(at, "url cannot have a user or password: use headers: {Authorization: {file: PATH}}")
	default:
		return u.String()
	}
	return ""
}

// readSigningKeys reads a secret or a list of secrets. Each may hold several, separated by white
// space.
func (r *yamlReader) readSigningKeys(at location, n ast.Node) (keys []auth.Secret) {
	nodes := []ast.Node{n}
	if seq, ok := n.(*ast.SequenceNode); ok {
		nodes = seq.Values
	}

	for _, n := range nodes {
		for secret := range strings.FieldsSeq(string(r.readRawSecret("secret", at, n))) {
			encoded, hasPrefix := strings.CutPrefix(secret, signingSecretPrefix)
			key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
			if !hasPrefix || err != nil || len(key) < minSigningKeyBytes || len(key) > maxSigningKeyBytes {
				r.parser.addProblem(at,
					"secret must be %s followed by %d to %d bytes in base64: "+
						"create one with echo %[1]s$(openssl rand -base64 32)",
					signingSecretPrefix, minSigningKeyBytes, maxSigningKeyBytes)
				break
			}
			keys = append(keys, auth.Secret(key))
		}
	}

	if len(keys) > maxSigningKeyCount {
		r.parser.addProblem(at, "secret has %d secrets, but the maximum is %d: remove the old ones",
			len(keys), maxSigningKeyCount)
	}
	return keys
}

func (r *yamlReader) readHeaders(at location, n ast.Node) map[string]auth.Secret {
	m, ok := n.(ast.MapNode)
	if !ok {
		r.parser.addProblem(at, "headers takes a mapping: {NAME: VALUE} or {NAME: {file: PATH}}")
		return nil
	}

	headers := map[string]auth.Secret{}
	for it := m.MapRange(); it.Next(); {
		name, at := r.readKey(it.KeyValue())
		name = textproto.CanonicalMIMEHeaderKey(name)
		value := r.readRawSecret("a header", at, it.Value())

		switch _, isDuplicate := headers[name]; {
		case checkHostName(name) != nil:
			r.parser.addProblem(at, "headers: a name is not valid: use letters, digits and dashes")
		case slices.Contains(reservedHeaders, name):
			r.parser.addProblem(at, "headers: %s cannot be configured: remove it", name)
		case isDuplicate:
			r.parser.addProblem(at, "headers: %s is specified twice: remove one of them", name)
		case strings.ContainsFunc(string(value), unicode.IsControl):
			r.parser.addProblem(at, "headers: the value of %s has a line break or control character: remove it", name)
		}
		headers[name] = value
	}
	return headers
}

func (p *parser) validateHTTPProcedures() {
	entries := p.config.httpProcedures
	for i, x := range entries {
		fail := func(format string, a ...any) {
			p.addProblem(p.httpProcedureLocations[i], "http_procedures: "+format, a...)
		}
		isSame := func(y HTTPProcedure) bool {
			return x.Realm == y.Realm && x.Procedure == y.Procedure && x.Match == y.Match
		}

		u, _ := url.Parse(x.URL) // readBackendURL has validated it
		switch procedure := quoteForError(x.Procedure); {
		case x.Realm == "" || x.Procedure == "" || x.URL == "" || len(x.SigningKeys) == 0:
			fail("an entry requires realm, procedure, url and secret")
		case !p.servesRealm(x.Realm):
			fail("%s is for realm %s, which this node does not serve", procedure, escapeForError(x.Realm))
		case x.Match == wamp.Wildcard:
			fail("match must be exact or prefix")
		case strings.Contains(x.Procedure, globWildcard), len(x.Procedure) > wamp.MaxURIBytes,
			!wamp.ValidURI([]byte(x.Procedure), x.Match, false):
			fail("%s is not valid for match: %s; "+
				"for several procedures, use a form such as {procedure: app.api., match: prefix}", procedure, x.Match)
		case wamp.IsReservedURI([]byte(x.Procedure)):
			fail("%s is reserved for the router: use a URI outside the prefixes wamp and kleeblatt", procedure)
		case slices.ContainsFunc(entries[:i], isSame):
			fail("%s is listed twice for realm %s: remove one entry", procedure, escapeForError(x.Realm))
		case u.Scheme == "http" && x.CACerts != nil:
			fail("ca requires an https URL")
		case u.Scheme == "http" && !x.AllowHTTP && !isLoopback(net.JoinHostPort(u.Hostname(), "0")):
			fail("the url of %s uses plain HTTP to another host, so the network could read calls and forge responses: "+
				"use https, or set allow_http: yes on a trusted network", procedure)
		}

		for _, r := range p.config.Realms {
			isOwnEntry := func(y HTTPProcedure) bool { return y.Realm == r.Name }
			if wamp.MatchesRealmTemplate(x.Realm, r.Name) && !slices.ContainsFunc(entries, isOwnEntry) {
				p.addWarning(p.httpProcedureLocations[i],
					"http_procedures: realm %s is configured by name, so the entry for its template %s "+
						"does not apply to it: add an entry for %[1]s if it needs one",
					escapeForError(r.Name), escapeForError(x.Realm))
			}
		}
	}
}

// comparableHTTPProcedures returns the part of the entries that should be equal on all nodes. Each
// node may have its own URL, secret and limits.
func comparableHTTPProcedures(entries []HTTPProcedure) (out [][]string) {
	for _, x := range entries {
		out = append(out, []string{x.Realm, x.Procedure, x.Match.String(), strconv.FormatBool(x.DiscloseCaller)})
	}
	return out
}

// HasHTTPProcedures reports whether URLs serve any procedure.
func (c *Config) HasHTTPProcedures() bool { return len(c.httpProcedures) > 0 }

// HTTPProceduresOf returns the entries of a configured realm. For a template, it includes those
// that name one of its realms.
func (c *Config) HTTPProceduresOf(realm string) (entries []HTTPProcedure) {
	for _, x := range c.httpProcedures {
		if r := c.realmFor(x.Realm); r != nil && r.Name == realm {
			entries = append(entries, x)
		}
	}
	return entries
}

// ServesAuthorizer reports whether an entry matches the authorizer of any role.
func (c *Config) ServesAuthorizer(x *HTTPProcedure) bool {
	usesEntry := func(r Role) bool {
		return r.Authorizer != nil && auth.Matches(x.Match, x.Procedure, r.Authorizer.Procedure)
	}
	return slices.ContainsFunc(c.Roles, usesEntry) || slices.ContainsFunc(c.Realms, func(r Realm) bool {
		return slices.ContainsFunc(r.Roles, usesEntry)
	})
}
