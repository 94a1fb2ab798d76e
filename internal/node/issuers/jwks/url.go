package jwks

import (
	"errors"
	"net/netip"
	"net/url"
	"strings"
)

// CheckURL returns an error if keys must not be fetched from a URL. The error does not quote the
// URL, which may contain a password.
func CheckURL(raw string) error {
	u, err := url.Parse(raw)
	switch {
	case err != nil || u.Hostname() == "":
		return errors.New("the URL is invalid: use https://HOST/PATH")
	case u.User != nil:
		return errors.New("the URL contains a user name or password: remove it, because an issuer's keys are public")
	case u.Scheme == "https", u.Scheme == "http" && isLoopback(u.Hostname()):
		return nil
	}
	return errors.New(
		"the URL must start with https://, because anyone on the network path could otherwise replace the " +
			"keys. Plain HTTP is allowed only for localhost and loopback addresses",
	)
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return (err == nil && ip.Unmap().IsLoopback()) || strings.EqualFold(host, "localhost")
}

// DiscoveryURL returns the URL of an issuer's OpenID Connect discovery document.
func DiscoveryURL(issuer string) string {
	return strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
}
