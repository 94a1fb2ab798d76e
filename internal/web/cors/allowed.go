package cors

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// Allowed are the origins whose pages may use a node from elsewhere: what stands in allowed_origins.
type Allowed struct {
	all      bool // *
	null     bool // pages without an origin of their own
	patterns []pattern
}

// pattern is one entry: SCHEME://HOST:PORT, of which the scheme and the port may be left out.
type pattern struct {
	scheme string // "" is any
	host   string // *.NAME is every name below it, * every host
	port   string // "" is the scheme's own, * any
}

// ParseAllowed reads the entries. It names the first that is none.
func ParseAllowed(entries []string) (*Allowed, error) {
	a := &Allowed{}
	for _, v := range entries {
		switch v {
		case "*":
			a.all = true
		case "null":
			a.null = true
		default:
			p, err := parsePattern(v)
			if err != nil {
				return nil, err
			}
			a.patterns = append(a.patterns, p)
		}
	}
	return a, nil
}

const forms = "use a form such as https://app.example, https://*.app.example, http://localhost:*, capacitor://localhost " +
	"or *"

func parsePattern(v string) (p pattern, err error) {
	bad := func(why string) (pattern, error) { return p, fmt.Errorf("%q is not a valid origin: %s", v, why) }
	rest := v
	if scheme, after, ok := strings.Cut(v, "://"); ok {
		p.scheme, rest = strings.ToLower(scheme), after
		switch {
		case !isScheme(p.scheme):
			return bad(forms)
		case p.scheme == "ws" || p.scheme == "wss":
			return bad("an origin is the address of the web page, so it starts with http:// or https://")
		case p.scheme == "file" && strings.Trim(rest, "/") == "":
			return p, nil
		}
	}
	rest = strings.TrimSuffix(rest, "/") // as it stands in a browser's address line
	if strings.ContainsAny(rest, "/?#@") {
		return bad("use SCHEME://HOST:PORT, without a path or user")
	}
	p.host, p.port = splitHost(rest)
	if err := checkHost(p.host); err != nil {
		return bad(err.Error())
	}
	if n, err := strconv.ParseUint(p.port, 10, 16); p.port != "" && p.port != "*" && (err != nil || n == 0) {
		return bad("the port must be a number from 1 to 65535, or *")
	}
	return p, nil
}

func isScheme(s string) bool {
	strange := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '+' || r == '-' || r == '.')
	}
	return s != "" && s[0] >= 'a' && s[0] <= 'z' && !strings.ContainsFunc(s, strange)
}

func checkHost(host string) error {
	if _, err := netip.ParseAddr(host); err == nil || host == "*" {
		return nil
	}
	name := strings.TrimPrefix(host, "*.")
	strange := func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '.' || r == '-' || r == '_')
	}
	switch {
	case strings.Contains(name, "*"):
		return errors.New("* must be the whole first label, as in *.app.example, or the whole host")
	case strings.ContainsFunc(name, func(r rune) bool { return r > 127 }):
		return errors.New("browsers send internationalized names in Punycode (xn--); copy the name from the " +
			"node's log")
	case name == "" || len(name) > 253 || strings.ContainsFunc(name, strange):
		return errors.New(forms)
	}
	return nil
}

func (p *pattern) admits(o origin) bool {
	switch {
	case p.scheme != "" && p.scheme != o.scheme:
		return false
	case p.port == "" && o.port != defaultPort(o.scheme), p.port != "" && p.port != "*" && p.port != o.port:
		return false
	case p.host == "*":
		return true
	}
	if below, ok := strings.CutPrefix(p.host, "*"); ok {
		return len(o.host) > len(below) && strings.HasSuffix(o.host, below)
	}
	return p.host == o.host
}

// has says whether the entries name this origin. "null" is what the pages of files say, but any page of the
// web can make a frame that says it, too: an entry for files does not stand for it.
func (a *Allowed) has(header string) bool {
	if a == nil {
		return false
	}
	if a.all || a.null && header == "null" {
		return true
	}
	o, ok := parseOrigin(header)
	for i := range a.patterns {
		if ok && a.patterns[i].admits(o) {
			return true
		}
	}
	return false
}
