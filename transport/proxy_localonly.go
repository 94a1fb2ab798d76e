package transport

import (
	"fmt"
	"net/http"
	"slices"

	"kleeblatt/transport/cors"
)

// A reverse proxy or a tunnel makes a loopback port public. A local-only listener therefore refuses
// each request whose headers name another site or another machine. It believes these headers from
// any sender, because a forged one can only cause a refusal. It cannot detect a proxy that sends
// neither, such as one that forwards TCP. A PROXY header needs no check here, because only a
// trusted proxy may send one.

// clientAddressHeaders are the headers in which proxies and CDNs name their clients, apart from
// Forwarded.
var clientAddressHeaders = []string{
	"X-Forwarded-For", "X-Original-Forwarded-For", "X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "Cf-Connecting-Ip",
	"Fastly-Client-Ip", "Fly-Client-Ip", "X-Envoy-External-Address",
}

// isLocalOnly reports whether a listener must refuse the visitors that a proxy forwards.
func (s *Server) isLocalOnly(l *listener) bool {
	// The program that mounts a listener identifies each of its users.
	return s.cfg.IsLocalOnly != nil && !l.isMounted && s.cfg.IsLocalOnly(l.name)
}

// checkLocalRequest returns an error if a local-only listener must refuse r.
func (s *Server) checkLocalRequest(l *listener, r *http.Request) error {
	if !s.isLocalOnly(l) {
		return nil
	}

	for name, values := range r.Header {
		for _, value := range values {
			if err := checkLocalHeader(name, value); err != nil {
				return err
			}
		}
	}
	return checkLocalHeader("Host", r.Host)
}

// checkLocalHeader returns an error if a header names a site or a client that is not on this
// machine.
func checkLocalHeader(name, value string) error {
	name = http.CanonicalHeaderKey(name)

	var hosts []string
	if name == "Host" {
		hosts = []string{value}
	} else {
		parseForwardingHeader(&hosts, name, value)
	}
	isForeign := func(host string) bool { return host != "" && !cors.NamesLocalHost(host) }

	if !slices.ContainsFunc(hosts, isForeign) && !namesRemoteClient(name, value) {
		return nil
	}
	// The error omits the value, so that visitors cannot choose the text that the log samples by.
	return fmt.Errorf("the header %s names another site or machine, but anonymous clients may do everything on "+
		"this node, so it serves only its own machine as localhost or 127.0.0.1. Configure users, jwt or rules "+
		"for anonymous clients, or admit every visitor with insecure: yes", name)
}

// namesRemoteClient reports whether a header lists a client whose address is hidden or not
// loopback.
func namesRemoteClient(name, value string) bool {
	if name != "Forwarded" && !slices.Contains(clientAddressHeaders, name) {
		return false
	}

	lines := []string{value}
	for {
		hop, ok := cutLastListElement(&lines)
		if !ok {
			return false
		}
		if name == "Forwarded" {
			hop = forwardedForParameter(hop)
		}

		if client, _ := parseHop(hop); hop != "" && !client.Addr().IsLoopback() {
			return true
		}
	}
}

// refuseVisitor responds to a request that checkLocalRequest has refused.
func (s *Server) refuseVisitor(w http.ResponseWriter, r *http.Request, err error) {
	s.countRefusal(RefusedHandshake)
	s.reportRefusal("a client was refused: "+err.Error(), connOfRequest(r).clientAddrOf(r), nil)
	http.Error(w, err.Error(), http.StatusForbidden)
}
