package scaffold

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/node/crossbar"
)

// In a set-up from Crossbar, every node repeats the imported listeners, and nginx takes over their
// original addresses. Listeners are never merged, because their logins differ.

// nginxReadTimeout is the default of proxy_read_timeout, which ends a connection without pings.
const nginxReadTimeout = time.Minute

// UnproxiedListener is an imported listener that nginx does not serve, or not for all its clients.
type UnproxiedListener struct {
	Original string   // its URL in Crossbar
	Reason   string   // a clause, such as "it uses RawSocket"
	URLs     []string // its URL on each node
}

// NewFromCrossbar plans a set-up for machines with the logins, rules and listeners of an import.
func NewFromCrossbar(o Options, imported *crossbar.Result) (Setup, error) {
	nodes, err := o.planNodes()
	if err != nil {
		return Setup{}, err
	}

	ports, err := newListenerPorts(o, nodes, imported.Listeners)
	if err != nil {
		return Setup{}, err
	}

	setup := Setup{Nodes: nodes}
	_, proxyConfig, _ := splitNginx(nginxTemplate)
	for i, original := range imported.Listeners {
		var addresses, urls []string
		for k := range nodes {
			l, err := ports.place(original, nodes[:k+1])
			if err != nil {
				return Setup{}, err
			}

			nodes[k].listen = append(nodes[k].listen, strings.TrimPrefix(l.Name+"="+l.URL(), "="))
			addresses = append(addresses, net.JoinHostPort(l.Host, strconv.Itoa(l.Port)))
			urls = append(urls, l.URL())
		}

		reason := o.whyNotProxied(original)
		if reason == "" {
			proxyConfig += renderListenerProxy(imported, i, renderNginx(addresses, o.Domain))
		}
		if reason == "" && original.HasRawSocketClients {
			reason = "it also has RawSocket clients, and nginx serves only the others"
		}
		if reason != "" {
			setup.Unproxied = append(setup.Unproxied, UnproxiedListener{original.URL(), reason, urls})
		}
	}

	header := fmt.Sprintf(machineConfigHeader, renderCommands(nodes), nodes[0].Name)
	clusterSettings := o.renderClusterSettings(nodes)
	files := o.machineFiles(nodes, []File{
		{ConfigFile, 0o600, header + "\n" + imported.WithClusterSettings(clusterSettings)},
		{nginxFile, 0o644, o.qualifyNginxNames(proxyConfig)},
	})

	// The imported logins replace those that the other secrets are for.
	setup.Files = slices.DeleteFunc(files, func(f File) bool {
		isSecret := strings.HasPrefix(f.Path, "secrets/") && f.Path != "secrets/.gitignore"
		return isSecret && !strings.Contains(clusterSettings, f.Path)
	})
	return setup, nil
}

// whyNotProxied returns "" if nginx can take over a listener's address.
func (o Options) whyNotProxied(l crossbar.Listener) string {
	switch {
	case l.Socket != "":
		return "it is a Unix socket"
	case o.staysLocal(l):
		return "it accepts only clients on its own machine"
	case l.Path == "":
		return "it uses RawSocket"
	case l.NeedsClientCertificates:
		return "its clients log in with certificates"
	}
	return ""
}

// staysLocal reports whether a listener must not move to the nodes' addresses, because that would
// offer its logins to other machines.
func (o Options) staysLocal(l crossbar.Listener) bool {
	return !l.IsPublic() && !o.Hosts[0].IsLoopback()
}

// listenerPorts assigns the ports of the nodes' listeners. A listener keeps its port, unless nginx
// or another node needs that on the same machine.
type listenerPorts struct {
	options   Options
	originals []crossbar.Listener
	used      map[netip.Addr][]int // by machineOf
}

func newListenerPorts(o Options, nodes []Node, originals []crossbar.Listener) (*listenerPorts, error) {
	p := &listenerPorts{options: o, originals: originals, used: map[netip.Addr][]int{}}
	for _, n := range nodes {
		machine := machineOf(n.Client.Addr())
		gossip := int(n.Gossip.Port())
		for _, port := range []int{gossip, gossip + 1, int(n.Admin.Port())} {
			if p.isOriginal(port) {
				return nil,
					fmt.Errorf("port %d is one of Crossbar's: choose another --gossip-port or --admin-port", port)
			}
			p.used[machine] = append(p.used[machine], port)
		}
	}

	for _, proxy := range o.proxies() {
		for _, l := range originals {
			if o.whyNotProxied(l) == "" {
				p.used[machineOf(proxy)] = append(p.used[machineOf(proxy)], l.Port)
			}
		}
	}
	return p, nil
}

func (p *listenerPorts) isOriginal(port int) bool {
	return slices.ContainsFunc(p.originals, func(l crossbar.Listener) bool { return l.Port == port })
}

// place returns a listener with its address on the last of the nodes. The others have been placed.
func (p *listenerPorts) place(l crossbar.Listener, nodes []Node) (crossbar.Listener, error) {
	node := nodes[len(nodes)-1]
	machine := machineOf(node.Client.Addr())
	if l.Socket != "" {
		isOnMachine := func(n Node) bool { return machineOf(n.Client.Addr()) == machine }
		if slices.ContainsFunc(nodes[:len(nodes)-1], isOnMachine) {
			l.Socket += "-" + node.ShortName
		}
		return l, nil
	}

	if !p.options.staysLocal(l) {
		l.Host = node.Client.Addr().String()
	}

	if slices.Contains(p.used[machine], l.Port) {
		l.Port = p.options.Port
		for slices.Contains(p.used[machine], l.Port) || p.isOriginal(l.Port) {
			l.Port++
		}
	}
	if l.Port > math.MaxUint16 {
		return l, errors.New("the listeners need more ports: choose a lower --port")
	}

	p.used[machine] = append(p.used[machine], l.Port)
	return l, nil
}

// splitNginx returns the parts of a configuration that has the form of the template.
func splitNginx(conf string) (upstream, variables, server string) {
	variablesAt := strings.Index(conf, "\nmap ") + 1
	serverAt := strings.Index(conf, "\nserver {") + 1
	return conf[:variablesAt], conf[variablesAt:serverAt], conf[serverAt:]
}

var upstreamNamePattern = regexp.MustCompile(`(upstream |zone |http://)kleeblatt`)

// renderListenerProxy returns the upstream and the server for one of the imported listeners. conf
// is the template with the addresses of that listener's nodes.
func renderListenerProxy(imported *crossbar.Result, index int, conf string) string {
	l := imported.Listeners[index]
	upstream, _, server := splitNginx(conf)
	conf = upstreamNamePattern.ReplaceAllString(upstream+server, fmt.Sprint("${0}_", index+1))

	listen := "listen " + net.JoinHostPort(l.Host, strconv.Itoa(l.Port))
	if l.Host == "::" {
		listen += " ipv6only=off"
	}

	scheme := "http"
	if l.HasTLS {
		scheme = "https"
		listen += fmt.Sprintf(" ssl;\n    ssl_certificate %q;\n    ssl_certificate_key %q", imported.Cert, imported.Key)
	}
	if timeout := 2 * imported.PingInterval; timeout > nginxReadTimeout {
		listen += fmt.Sprintf(";\n    proxy_read_timeout %.0fs", timeout.Seconds())
	}

	return strings.NewReplacer(
		"listen 80", listen,
		"proxy_pass http:", "proxy_pass "+scheme+":",
		"^/(ws|", "^/(|"+strings.TrimPrefix(l.Path, "/")+"|",
		"310s;   # above the longest timeout of a call", "1d;     # as in Crossbar, calls have no timeout",
	).Replace(conf)
}
