package sidecar

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"kleeblatt/transport"
	"kleeblatt/transport/cors"
)

// Check returns an error if the sidecar would be open to other machines, or would lend its
// credentials to every user of this one.
func (cfg *Config) Check() error {
	u, err := url.Parse(cfg.Listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}

	switch u.Scheme {
	case "ws", "rs":
		address, _ := netip.ParseAddr(u.Hostname())
		if !address.IsLoopback() || u.Port() == "" {
			return fmt.Errorf("--listen %s: the sidecar serves only its own machine, so use 127.0.0.1 or [::1] "+
				"and a port", cfg.Listen)
		}
	case "unix":
		if u.Host != "" || u.Path == "" {
			return fmt.Errorf("--listen %s: specify the absolute path of a file, as in unix:///run/app/wamp.sock",
				cfg.Listen)
		}
	default:
		return fmt.Errorf("--listen %s: the scheme must be ws, rs or unix", cfg.Listen)
	}

	// Windows ignores the mode of a socket's file.
	isPrivate := u.Scheme == "unix" && runtime.GOOS != "windows"
	hasCredentials := cfg.Client.Credentials != nil
	switch {
	case hasCredentials && !isPrivate && cfg.LocalTicket == nil:
		return errors.New("every user of this machine could use the sidecar's credentials: " +
			"add --local-ticket-file, or listen on a Unix socket")
	case !hasCredentials && cfg.LocalTicket != nil:
		return errors.New("--local-ticket-file protects the sidecar's own credentials, but there are none: " +
			"add --authid and --secret-file, or let the program send its ticket to the cluster")
	}
	return nil
}

// listen binds the listener of a configuration that has passed Check.
func (s *Sidecar) listen() error {
	u, _ := url.Parse(s.cfg.Listen)
	if u.Scheme == "unix" {
		s.url = s.cfg.Listen
		if err := s.listenOnPrivateSocket(u.Path); err != nil {
			return fmt.Errorf("cannot listen on %s: %w", s.url, err)
		}
		return nil
	}

	address, err := s.server.Listen(transport.Listener{URL: s.cfg.Listen})
	if err != nil {
		return err
	}
	u.Host = address.String()
	s.url = u.String()
	return nil
}

// listenOnPrivateSocket binds a socket that only its owner can use. It binds it in a private
// directory, because another user could otherwise connect before its mode is set.
func (s *Sidecar) listenOnPrivateSocket(path string) error {
	if info, err := os.Lstat(path); err == nil {
		if info.Mode()&os.ModeSocket == 0 {
			return errors.New("the file exists, and is not a socket")
		}
		if transport.SocketInUse(path) {
			return errors.New("another process is listening there")
		}
	}

	dir, err := os.MkdirTemp(filepath.Dir(path), ".")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	hidden := url.URL{Scheme: "unix", Path: filepath.Join(dir, "s")}
	if _, err := s.server.Listen(transport.Listener{URL: hidden.String()}); err != nil {
		return err
	}
	if err := os.Chmod(hidden.Path, 0o600); err != nil {
		return err
	}
	if err := os.Rename(hidden.Path, path); err != nil {
		return err
	}

	s.socketPath = path
	return nil
}

func (s *Sidecar) removeSocket() {
	if s.socketPath != "" {
		os.Remove(s.socketPath)
		s.socketPath = ""
	}
}

var errWebPage = errors.New("the sidecar does not serve web pages: connect them to the cluster")

// checkOrigin refuses web pages. Libraries such as wampy and websocket-client send the sidecar's
// own address as their origin. No page has that origin, because the sidecar serves none, unless its
// site's name was rebound to this machine.
//
// Pawl, which Thruway uses, omits the port. A page on port 80 of this machine has that origin too,
// but it cannot change its browser's User-Agent.
func checkOrigin(origin, host, userAgent string) error {
	scheme, address, _ := strings.Cut(origin, "://")
	hostWithoutPort := host[:max(strings.LastIndexByte(host, ':'), 0)]
	isBrowser := strings.HasPrefix(userAgent, "Mozilla/")

	isOwnAddress := strings.EqualFold(address, host) || (strings.EqualFold(address, hostWithoutPort) && !isBrowser)
	if scheme == "ws" || (scheme == "http" && isOwnAddress && cors.NamesLocalHost(host)) {
		return nil
	}
	return errWebPage
}
