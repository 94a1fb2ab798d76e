package cors

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// AllowedOrigins is the parsed value of allowed_origins: the other sites whose pages may use a
// node.
type AllowedOrigins struct {
	allowsAnyOrigin  bool // the list has the entry *, which allows every origin
	allowsNullOrigin bool // the list has the entry null, which allows pages with an opaque origin
	patterns         []originPattern
}

// originPattern is one entry of the form SCHEME://HOST:PORT. The scheme and the port are optional.
type originPattern struct {
	scheme string // "" matches any scheme
	host   string // *.NAME matches every subdomain, and * every host
	port   string // "" matches the scheme's default port, and * any port
}

// ParseAllowedOrigins parses the entries of allowed_origins. The error names the first invalid one.
func ParseAllowedOrigins(entries []string) (*AllowedOrigins, error) {
	a := &AllowedOrigins{}
	for _, v := range entries {
		switch v {
		case "*":
			a.allowsAnyOrigin = true
		case "null":
			a.allowsNullOrigin = true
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

// IsPublicOrigin reports whether an entry of allowed_origins admits pages that do not come from the
// browser's own machine. That includes null, which a sandboxed frame in any web page sends.
func IsPublicOrigin(entry string) bool {
	p, err := parsePattern(entry)
	return err == nil && p.scheme != "file" && !isLocalHost(p.host)
}

const validFormsHint = "use a form such as https://app.example, https://*.app.example, http://localhost:*, " +
	"capacitor://localhost or *"

func parsePattern(v string) (p originPattern, err error) {
	bad := func(reason string) (originPattern, error) {
		return p, fmt.Errorf("%q is not a valid origin: %s", v, reason)
	}

	rest := v
	if scheme, after, ok := strings.Cut(v, "://"); ok {
		p.scheme = strings.ToLower(scheme)
		rest = after
		switch {
		case !isScheme(p.scheme):
			return bad(validFormsHint)
		case p.scheme == "ws" || p.scheme == "wss":
			return bad("an origin is the address of the web page, so it starts with http:// or https://")
		case p.scheme == "file" && strings.Trim(rest, "/") == "":
			return p, nil
		}
	}

	rest = strings.TrimSuffix(rest, "/") // an origin copied from the address bar ends with a slash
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
	isInvalid := func(r rune) bool {
		return !((r >= 'a' && r <= 'z') || (r >= '0' && r <= '9') || r == '+' || r == '-' || r == '.')
	}
	return s != "" && s[0] >= 'a' && s[0] <= 'z' && !strings.ContainsFunc(s, isInvalid)
}

func checkHost(host string) error {
	if _, err := netip.ParseAddr(host); err == nil || host == "*" {
		return nil
	}

	name := strings.TrimPrefix(host, "*.")
	isInvalid := func(r rune) bool {
		return !((r >= 'a' && r <= 'z') || (r >= '0' && r <= '9') || r == '.' || r == '-' || r == '_')
	}
	switch {
	case strings.Contains(name, "*"):
		return errors.New("* must be the whole first label, as in *.app.example, or the whole host")
	case strings.ContainsFunc(name, func(r rune) bool { return r > 127 }):
		return errors.New("browsers send internationalized names in Punycode (xn--); copy the name from the " +
			"node's log")
	case name == "" || len(name) > 253 || strings.ContainsFunc(name, isInvalid):
		return errors.New(validFormsHint)
	}
	return nil
}

func (p *originPattern) matches(o origin) bool {
	switch {
	case p.scheme != "" && p.scheme != o.scheme:
		return false
	case p.port == "" && o.port != defaultPort(o.scheme), p.port != "" && p.port != "*" && p.port != o.port:
		return false
	case p.host == "*":
		return true
	}

	if suffix, ok := strings.CutPrefix(p.host, "*"); ok {
		return len(o.host) > len(suffix) && strings.HasSuffix(o.host, suffix)
	}
	return p.host == o.host
}

// contains reports whether an entry matches the Origin header. An entry for file:// does not match
// "null". Local files do send that origin, but so can a sandboxed frame in any web page.
func (a *AllowedOrigins) contains(header string) bool {
	if a == nil {
		return false
	}
	if a.allowsAnyOrigin || (a.allowsNullOrigin && header == "null") {
		return true
	}

	o, ok := parseOrigin(header)
	for i := range a.patterns {
		if ok && a.patterns[i].matches(o) {
			return true
		}
	}
	return false
}
