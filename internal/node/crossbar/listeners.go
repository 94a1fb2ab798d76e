package crossbar

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"kleeblatt/internal/auth"
)

// listener is a listener of the result. It has the same logins for WebSocket, RawSocket and HTTP.
type listener struct {
	definedAt *configValue
	name      string
	endpoint
	path                string // the WebSocket path; "" for a listener that accepts only RawSocket
	logins              []loginSource
	hasRawSocketClients bool // the original serves RawSocket at this address
	// definitionsByLogin holds the places that define each login, which are several if services
	// share the listener.
	definitionsByLogin map[login][]*configValue
	// addressChangeReason explains why the listener gets a spare port on loopback. It is empty if
	// the listener keeps its address.
	addressChangeReason string
}

// endpoint is a TCP port or a Unix socket.
type endpoint struct {
	unixSocketPath string // the path of a Unix socket
	host           string
	port           int
	tls            bool
	// needsCertificate is true if Crossbar accepts only clients that present a certificate.
	// verifiesCertificate is true if the result trusts no other certificates than the original did.
	needsCertificate, verifiesCertificate bool
}

const loopbackHost = "127.0.0.1"

// firstSparePort is the first port that a listener gets if it cannot keep its address.
const firstSparePort = 8080

func (l *listener) url() string {
	if l.unixSocketPath != "" {
		return "unix://" + strings.NewReplacer("%", "%25", "?", "%3F", "#", "%23").Replace(l.unixSocketPath)
	}

	scheme := "ws"
	if l.path == "" {
		scheme = "rs"
	}
	if l.tls {
		scheme += "s"
	}
	return scheme + "://" + net.JoinHostPort(l.host, strconv.Itoa(l.port)) + l.path
}

func (l *listener) hasLogin(x login) bool {
	return slices.ContainsFunc(l.logins, func(s loginSource) bool { return s.login == x })
}

// isPublic reports whether other machines may be able to connect.
func (e *endpoint) isPublic() bool {
	return e.unixSocketPath == "" && !strings.EqualFold(e.host, "localhost") && !net.ParseIP(e.host).IsLoopback()
}

// conflictsWith reports whether a node could not listen on both endpoints.
func (e *endpoint) conflictsWith(other endpoint) bool {
	if e.unixSocketPath != "" || other.unixSocketPath != "" {
		return e.unixSocketPath == other.unixSocketPath
	}
	overlaps := e.host == other.host || net.ParseIP(e.host).IsUnspecified() || net.ParseIP(other.host).IsUnspecified()
	return overlaps && e.port == other.port && e.port != 0
}

// commonLogins returns the logins of a that b has too.
func commonLogins(a, b []loginSource) []loginSource {
	inB := map[login]bool{}
	for _, s := range b {
		inB[s.login] = true
	}
	return slices.DeleteFunc(slices.Clone(a), func(s loginSource) bool { return !inB[s.login] })
}

func includesLogins(all, part []loginSource) bool { return len(commonLogins(part, all)) == len(part) }

// addListeners adds the listener for a transport. It gets the logins that all services have in
// common whose requests it would accept. Each service that has more logins gets another listener.
func (r *transportReader) addListeners(transport *configValue) {
	l := &listener{
		definedAt:          transport,
		name:               r.asString(transport.get("id")),
		definitionsByLogin: map[login][]*configValue{},
	}
	if !r.readEndpoint(l, r.requiredEntry(transport, "endpoint")) {
		return
	}

	for _, s := range r.services {
		s.logins = r.filterByCertificate(l, s.logins)
		if s.path != "" && (l.path == "" || l.path == "/") {
			l.path = s.path
			l.logins = s.logins
		}
	}
	if l.path == "" && len(r.services) > 0 {
		l.logins = r.services[0].logins
	}
	if l.path == "" && len(r.httpPaths) > 0 {
		l.path = defaultWebSocketPath
	}

	for _, s := range r.services {
		if l.matchesServicePath(s) {
			l.logins = commonLogins(l.logins, s.logins)
		}
	}

	if !r.addListener(l) {
		return
	}

	for _, s := range r.services {
		r.assignServiceToListener(s, l)
	}
	for _, p := range r.httpPaths {
		r.readHTTPPath(p, l)
	}
}

// matchesServicePath reports whether the clients of a service reach the listener without a change.
func (l *listener) matchesServicePath(s *wampService) bool {
	return l.unixSocketPath != "" || s.path == l.path || s.path == "/" || s.path == ""
}

// assignServiceToListener gives a service a listener of its own, unless the transport's listener
// has all of its logins.
func (r *transportReader) assignServiceToListener(s *wampService, main *listener) {
	if includesLogins(main.logins, s.logins) {
		main.hasRawSocketClients = main.hasRawSocketClients || s.path == ""
		for _, x := range s.logins {
			main.definitionsByLogin[x.login] = append(main.definitionsByLogin[x.login], x.definedAt)
		}
		if !main.matchesServicePath(s) {
			r.addTodo(s.definedAt, "A listener has one path. Connect the clients of %s to %s.", s.path, main.path)
		} else if s.definedAt == main.definedAt && s.path != "" && main.unixSocketPath == "" {
			r.addRemark(s.definedAt, "WebSocket clients must use the path %s or /. Crossbar accepts any path here.",
				main.path)
		}
		return
	}

	const reason = "A listener has the same logins for all its paths and for RawSocket, but this service has its own. " +
		"The original address keeps only the shared ones, unless you swap the two addresses."
	suffix := "-" + cmp.Or(strings.ReplaceAll(strings.Trim(s.path, "/"), "/", "-"), "rawsocket")
	l := &listener{
		definedAt: s.definedAt,
		name:      main.name + suffix,
		endpoint:  main.endpoint,
		path:      s.path,
		logins:    s.logins,
	}

	if main.unixSocketPath == "" {
		l.addressChangeReason = reason
		r.addListener(l)
		return
	}

	l.unixSocketPath += suffix // a TCP port would bypass the permissions of the socket's directory
	if checkServeFlags("--listen="+l.url()) != nil {
		r.addTodo(s.definedAt,
			"The service is left out, because it has its own logins. Give it its own transport, and import again.")
	} else if r.addListener(l) {
		r.addTodo(s.definedAt, movedListenerAdvice, reason, l.url())
	}
}

// movedListenerAdvice is the format of the note about a listener that has a new address. It takes
// the reason and the URL.
const movedListenerAdvice = "%s The logins are on %s for now: set the address under listen."

// addListener names a listener and adds it, unless an earlier listener has the same address and
// logins.
func (t *translator) addListener(l *listener) bool {
	for _, other := range t.listeners {
		if l.addressChangeReason != "" || other.addressChangeReason != "" || !l.conflictsWith(other.endpoint) {
			continue
		}
		if l.url() == other.url() && includesLogins(l.logins, other.logins) && includesLogins(other.logins, l.logins) {
			t.addRemark(l.definedAt, "The transport is merged with %s, which has the same address and logins.",
				other.definedAt.path())
		} else {
			t.addTodo(l.definedAt,
				"The transport is left out, because %s has the same port or socket. "+
					"Change one of them, and import again.",
				other.definedAt.path())
		}
		return false
	}

	const nameByteLimit = 56 // leaves space for a number within the node's limit
	base := l.name
	if !plainKeyPattern.MatchString(base) || len(base) > nameByteLimit {
		base = "listener"
		if l.unixSocketPath != "" {
			base = "socket"
		} else if l.port != 0 {
			base = "port" + strconv.Itoa(l.port)
		}
	}

	l.name = uniqueName(base, func(name string) bool {
		return slices.ContainsFunc(t.listeners, func(other *listener) bool { return other.name == name })
	})
	t.listeners = append(t.listeners, l)
	return true
}

// uniqueName returns base, with a number appended if that is taken.
func uniqueName(base string, isTaken func(string) bool) string {
	name := base
	for n := 2; isTaken(name); n++ {
		name = fmt.Sprintf("%s-%d", base, n)
	}
	return name
}

// readEndpoint sets the address of a listener, and reports whether it has one.
func (t *translator) readEndpoint(l *listener, v *configValue) bool {
	switch endpointType := t.asString(t.requiredEntry(v, "type")); endpointType {
	case "tcp":
		t.readTCPEndpoint(l, v)
	case "unix":
		t.requireKnownKeys(v, "type", "path", "backlog")
		path := t.asString(t.requiredEntry(v, "path"))
		l.unixSocketPath = filepath.ToSlash(t.absolutePath(path))
		if strings.Contains(path, "$") || checkServeFlags("--listen="+l.url()) != nil {
			t.addTodo(l.definedAt,
				"The transport is left out, because the path of its socket is too long or contains a variable. "+
					"Write a short absolute path, and import again.")
			return false
		}
	default:
		if t.err == nil {
			t.addTodo(l.definedAt,
				"The transport is left out, because kleeblatt has no endpoints of type %q. "+
					"Use tcp or unix, and import again.",
				endpointType)
		}
		return false
	}

	t.ignoreKeys(v, "backlog", "shared", "user_timeout")
	return t.err == nil
}

func (t *translator) absolutePath(path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(t.options.Directory, path)
}

func (t *translator) readTCPEndpoint(l *listener, v *configValue) {
	t.requireKnownKeys(v,
		"type", "version", "port", "portrange", "shared", "interface", "backlog", "tls", "user_timeout")

	l.host = "0.0.0.0"
	if t.asNonNegativeInt(v.get("version"), 4) == 6 {
		l.host = "::"
	}
	l.host = cmp.Or(strings.TrimSpace(t.asString(v.get("interface"))), l.host)
	if strings.ContainsAny(l.host, "/?#@=") || checkServeFlags("--listen="+l.url()) != nil {
		t.fail(cmp.Or(v.get("interface"), v), "expected an IP address")
	}

	switch port := v.get("port"); {
	case v.get("portrange") != nil:
		l.addressChangeReason = "kleeblatt does not choose a port from a range."
	case port != nil && port.kind == kindText && bareEnvVarPattern.MatchString(port.text):
		l.addressChangeReason = fmt.Sprintf(
			"The port comes from the variable %s, but listen cannot refer to variables. "+
				"A start script can pass all listeners with --listen, and use %[1]s there.", port.text)
	default:
		l.port = t.asNonNegativeInt(t.requiredEntry(v, "port"), 1)
		if l.port < 1 || l.port > 65535 {
			t.fail(port, "expected a port from 1 to 65535")
		}
	}

	if tls := v.get("tls"); tls != nil {
		t.readTLS(l, tls)
	}
}

// readTLS sets the node's certificate, which all listeners share.
func (t *translator) readTLS(l *listener, v *configValue) {
	t.requireKnownKeys(v, "key", "certificate", "chain_certificates", "dhparam", "ciphers", "ca_certificates")
	t.ignoreKeys(v, "dhparam", "ciphers")

	s := &t.settings
	cert := t.absolutePath(t.asString(t.requiredEntry(v, "certificate")))
	key := t.absolutePath(t.asString(t.requiredEntry(v, "key")))
	authorities := v.get("ca_certificates")
	l.needsCertificate = authorities != nil

	if s.tlsCertFile != "" && s.tlsCertFile != cert {
		t.addTodo(v, "A node has one certificate, %q. Make sure that it has the names of this listener too.",
			s.tlsCertFile)
	}
	if s.tlsCertFile == "" {
		if err := checkServeFlags("--cert="+cert, "--key="+key); err != nil {
			l.addressChangeReason = strings.TrimSpace(fmt.Sprintf(
				"%s The listener has no TLS, because the node %s. Import again where the files are.",
				l.addressChangeReason, err))
			return
		}
		s.tlsCertFile = cert
		s.tlsKeyFile = key
	}

	l.tls = true
	if chain := v.get("chain_certificates"); len(t.listItems(chain)) > 0 {
		t.addTodo(chain,
			"kleeblatt reads the chain from the certificate's file. "+
				"Append these certificates to a copy of it, and set cert to the copy.")
	}

	for _, authority := range t.listItems(authorities) {
		file := t.absolutePath(t.asString(authority))
		if s.clientCA == "" &&
			checkServeFlags("--cert="+s.tlsCertFile, "--key="+s.tlsKeyFile, "--client-ca="+file) == nil {
			s.clientCA = file
		}
		if file == s.clientCA {
			l.verifiesCertificate = true
		} else {
			t.addTodo(authority,
				"The CA is left out, because its file is not usable or client_ca names another one. "+
					"Put all CAs into the file of client_ca.")
		}
	}
}

// filterByCertificate removes the logins that would skip a check of the client's certificate.
func (t *translator) filterByCertificate(l *listener, logins []loginSource) []loginSource {
	return slices.DeleteFunc(logins, func(s loginSource) bool {
		usesCertificate := s.authenticator.method == auth.MethodCertificate
		switch {
		case usesCertificate && !l.verifiesCertificate:
			t.addTodo(s.definedAt,
				"The authenticator is left out, because the listener has no usable ca_certificates. "+
					"Add them, and import again.")
			return true
		case !usesCertificate && l.needsCertificate:
			t.addTodo(l.definedAt,
				"Crossbar requires a client certificate here, but in kleeblatt it is optional, "+
					"so only logins with the method tls are translated. "+
					"Give the users a certificate login, or require certificates in a proxy.")
			return true
		}
		return false
	})
}

// assignAddresses gives spare ports to the listeners that need one, and to the admin port if its
// own is taken.
func (t *translator) assignAddresses() {
	taken := map[int]bool{}
	for _, l := range t.listeners {
		if l.addressChangeReason == "" {
			taken[l.port] = true
		}
	}

	takePort := func(port int) int {
		for taken[port] {
			port++
		}
		taken[port] = true
		return port
	}
	t.settings.adminPort = takePort(defaultAdminPort)

	for _, l := range t.listeners {
		if l.addressChangeReason == "" {
			continue
		}
		l.host = loopbackHost
		l.port = takePort(firstSparePort)
		t.addTodo(l.definedAt, movedListenerAdvice, l.addressChangeReason, l.url())
	}
}
