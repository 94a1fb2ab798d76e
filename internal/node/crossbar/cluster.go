package crossbar

import "strings"

// This file lets kleeblatt init build a cluster from a Result.

// singleNodeSettings is a section of every result. No text from the original can imitate it,
// because line breaks are always escaped.
const singleNodeSettings = `
# A single node. For a cluster, run kleeblatt init with --crossbar.
gossip: off`

// Listener describes an entry of the result's listen.
type Listener struct {
	Name   string // "" if the result does not name its listeners
	Socket string // the path of a Unix socket, or "" for TCP
	Host   string
	Port   int
	Path   string // the WebSocket path; "" for a listener that accepts only RawSocket
	HasTLS bool

	HasRawSocketClients     bool
	NeedsClientCertificates bool
}

func (t *translator) describeListeners(r *Result, access accessConfig) {
	r.Cert = t.settings.tlsCertFile
	r.Key = t.settings.tlsKeyFile
	r.PingInterval = t.settings.pingInterval

	hasNames := (&yamlWriter{translator: t, accessConfig: access}).needsListenerNames()
	for _, l := range t.listeners {
		x := Listener{
			Socket: l.unixSocketPath, Host: l.host, Port: l.port, Path: l.path, HasTLS: l.tls,
			HasRawSocketClients: l.hasRawSocketClients, NeedsClientCertificates: l.needsCertificate,
		}
		if hasNames {
			x.Name = l.name
		}
		r.Listeners = append(r.Listeners, x)
	}
}

func (l Listener) internal() *listener {
	return &listener{
		endpoint: endpoint{unixSocketPath: l.Socket, host: l.Host, port: l.Port, tls: l.HasTLS},
		path:     l.Path,
	}
}

// URL returns the listener's address, without its name.
func (l Listener) URL() string { return l.internal().url() }

// IsPublic reports whether other machines may be able to connect.
func (l Listener) IsPublic() bool { return l.internal().isPublic() }

// WithClusterSettings returns the configuration with the given settings in place of gossip: off.
func (r *Result) WithClusterSettings(settings string) string {
	return strings.Replace(string(r.YAML), singleNodeSettings, "\n"+settings, 1)
}
