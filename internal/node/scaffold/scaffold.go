package scaffold

import (
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ConfigFile is the name of the configuration that all nodes share.
const ConfigFile = "kleeblatt.yaml"

const nginxFile = "nginx.conf"

// gossipPortStep is the distance between the gossip ports of nodes on one machine, as in kleeblatt
// demo.
const gossipPortStep = 10

var (
	//go:embed kleeblatt.yaml
	configTemplate string
	//go:embed nginx.conf
	nginxTemplate string
)

const machineConfigHeader = `# All nodes share this file. Each node's own file includes it, and sets the node's name and addresses:
#
%s
#
# After a change, copy it to all nodes, and run: kleeblatt reload --all --admin %s
`

const machineRealms = `
realms:
  realm1: {retain_for: 30d}                 # the lifetime of retained events`

const machineClusterSettings = `data: data
join: [%s]
cluster: {forget_after: 5m}                 # stop waiting for a lost node once the others have copied its data
cluster_key_file: secrets/cluster.key
identity_file: secrets/identity.key         # never change it: the nodes recognize their stores by it
admin_token_file: secrets/admin.token       # for the status page
trusted_proxies: [%s]`

const nodeTemplate = `# The settings of one node, which override the included ones. Paths are relative to this file.
include: %s
name: %s
data: data/%s
listen: [%s]
gossip: %q
admin: %s
`

// One of these texts ends the role of the users.
const (
	roomsFromToken = `      - {template: "app.room.{claim.rooms}", match: prefix, allow: subscribe}
      - {template: "app.room.{claim.rooms}.live", allow: publish, disclose: publisher}`
	roomsFromBackend = `    authorizer: {procedure: app.authorize}  # decides when no rule matches

# The nodes send these calls to the backend as signed POST requests.
http_procedures:
  - {realm: realm1, procedure: app.authorize, url: %[1]q, secret: {file: secrets/http.secret}}
  # - {realm: realm1, procedure: app.api., match: prefix, url: %[1]q, secret: {file: secrets/http.secret}}`
)

// PostgresSetting makes the nodes relay from PostgreSQL.
const PostgresSetting = "postgres: {url: {env: DATABASE_URL}, realm: realm1, role: backend}"

const postgresSection = `
# SQL transactions call kleeblatt.publish and kleeblatt.recheck, under the rules of the role backend.
` + PostgresSetting + "\n"

// Options describes a deployment.
type Options struct {
	Hosts    []netip.Addr // the address of each node; nodes on the same machine get different ports
	Proxies  []netip.Addr // the addresses from which nginx connects; the default is Hosts
	Domain   string       // the site's host name, or LocalDomain
	DirName  string       // the name of the set-up's directory, without its parents
	Backend  string       // the URL that serves the authorizer; "" if tokens list the users' rooms
	Postgres bool         // the nodes relay from a database
	// HasConfig is true if the directory has a configuration already. The set-up then has no files
	// for the nodes, because their addresses and data paths might contradict it.
	HasConfig bool
	// The ports of the first node on each machine.
	Port, GossipPort, AdminPort int
}

// Node is one node of a set-up.
type Node struct {
	Name                  string // unique among the set-ups of different domains, as in n1.app.example
	ShortName             string // the name of its file and data directory, as in n1
	Client, Gossip, Admin netip.AddrPort

	listen []string // the entries of listen
}

// URL returns the node's WebSocket URL.
func (n Node) URL() string { return "ws://" + n.Client.String() + "/ws" }

// ConfigFile returns the name of the node's own configuration, which includes the shared one.
func (n Node) ConfigFile() string { return n.ShortName + ".yaml" }

// Command returns the command line that starts the node in the set-up's directory.
func (n Node) Command() string { return "kleeblatt serve --config " + n.ConfigFile() }

// File is a file or directory of a set-up.
type File struct {
	Path string // relative to the set-up's directory, with slashes
	Mode fs.FileMode
	Text string
}

// Setup is a planned set-up.
type Setup struct {
	Nodes []Node
	Files []File // each directory precedes its files

	// Unproxied lists the imported listeners whose clients must connect to the nodes directly.
	Unproxied []UnproxiedListener

	isForContainers bool
}

var domainPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$`)

// New plans a set-up for machines with fresh secrets.
func New(o Options) (Setup, error) {
	nodes, err := o.planNodes()
	if err != nil {
		return Setup{}, err
	}
	for i, n := range nodes {
		nodes[i].listen = []string{n.URL()}
	}

	header := fmt.Sprintf(machineConfigHeader, renderCommands(nodes), nodes[0].Name) + machineRealms
	shared := []File{
		{ConfigFile, 0o644, renderConfig(header, o.renderClusterSettings(nodes), o)},
		{nginxFile, 0o644, o.qualifyNginxNames(renderNginx(clientAddresses(nodes), o.Domain))},
	}
	return Setup{Nodes: nodes, Files: o.machineFiles(nodes, shared)}, nil
}

// planNodes checks the options, and returns the nodes without their listeners.
func (o Options) planNodes() ([]Node, error) {
	if err := o.checkNames(); err != nil {
		return nil, err
	}

	for _, a := range slices.Concat(o.Hosts, o.Proxies) {
		if a.IsUnspecified() || a.IsMulticast() || a.Zone() != "" {
			return nil, fmt.Errorf("%q is not the address of one machine: use an address such as 10.0.0.1", a)
		}
	}
	return placeNodes(o)
}

func (o Options) proxies() []netip.Addr {
	if len(o.Proxies) == 0 {
		return o.Hosts
	}
	return o.Proxies
}

// machineFiles adds the nodes' own files, the secrets and the data directories to the shared files.
func (o Options) machineFiles(nodes []Node, shared []File) (files []File) {
	const ignoreAll = "*\n"
	if !o.HasConfig {
		for _, n := range nodes {
			text := fmt.Sprintf(nodeTemplate, ConfigFile, n.Name, n.ShortName, quoteAll(n.listen), n.Gossip, n.Admin)
			files = append(files, File{n.ConfigFile(), 0o644, text})
		}
	}

	files = append(files, shared...)
	files = append(files, File{"secrets", fs.ModeDir | 0o700, ""}, File{"secrets/.gitignore", 0o600, ignoreAll})

	// A secret has no final newline, so an application reads the same one whether it trims the file
	// or not.
	for _, s := range secrets {
		files = append(files, File{s.path, 0o600, s.generate()})
	}

	files = append(files, File{"data", fs.ModeDir | 0o700, ""}, File{"data/.gitignore", 0o600, ignoreAll})
	for _, n := range nodes {
		files = append(files, File{"data/" + n.ShortName, fs.ModeDir | 0o700, ""})
	}
	return files
}

func (o Options) checkNames() error {
	if !domainPattern.MatchString(o.Domain) {
		return fmt.Errorf("the domain %q is not a host name such as app.example", o.Domain)
	}
	return checkBackend(o.Backend)
}

// checkBackend rejects a URL with which the nodes would not start. Its errors omit the URL, which
// may contain a password.
func checkBackend(backend string) error {
	if backend == "" {
		return nil
	}

	invalid := errors.New(
		"the backend's URL must have the form https://HOST[:PORT]/PATH, without a user, a fragment or placeholders",
	)
	u, err := url.Parse(backend)
	if err != nil {
		return invalid
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	if !isHTTP || u.User != nil || strings.ContainsAny(backend, "{}# ") {
		return invalid
	}
	if _, err := strconv.ParseUint(u.Port(), 10, 16); err != nil && u.Port() != "" {
		return invalid
	}

	addr, err := netip.ParseAddr(u.Hostname())
	if err != nil && !domainPattern.MatchString(u.Hostname()) {
		return invalid
	}

	if u.Scheme == "http" && !addr.IsLoopback() && u.Hostname() != "localhost" {
		return errors.New(
			"the backend's URL uses plain HTTP to another host, so the network could forge its responses: use https. " +
				"On a trusted network, you can then change the URL in " + ConfigFile + " and add allow_http: yes",
		)
	}
	return nil
}

// placeNodes assigns the names and ports.
func placeNodes(o Options) ([]Node, error) {
	if len(o.Hosts) == 0 {
		return nil, errors.New("a cluster needs at least one node")
	}

	var nodes []Node
	usedPorts := map[netip.Addr][]int{}
	nodesOnHost := map[netip.Addr]int{}
	for i, host := range o.Hosts {
		if host.IsLoopback() != o.Hosts[0].IsLoopback() {
			return nil, fmt.Errorf(
				"%s and %s cannot reach each other: use a loopback address for all nodes or for none",
				o.Hosts[0], host)
		}

		machine := machineOf(host)
		k := nodesOnHost[machine]
		nodesOnHost[machine]++

		client := o.Port + k
		gossip := o.GossipPort + k*gossipPortStep
		admin := o.AdminPort + k
		for _, port := range []int{client, gossip, gossip + 1, admin} {
			if port < 1 || port > math.MaxUint16 || slices.Contains(usedPorts[machine], port) {
				return nil, fmt.Errorf("port %d on %s is invalid or needed twice: choose other ports", port, host)
			}
			usedPorts[machine] = append(usedPorts[machine], port)
		}

		shortName := fmt.Sprintf("n%d", i+1)
		nodes = append(nodes, Node{
			Name:      o.nodeName(shortName),
			ShortName: shortName,
			Client:    netip.AddrPortFrom(host, uint16(client)),
			Gossip:    netip.AddrPortFrom(host, uint16(gossip)),
			Admin:     netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(admin)),
		})
	}
	return nodes, nil
}

// machineOf returns an address that is equal for all nodes on one machine.
func machineOf(host netip.Addr) netip.Addr {
	if host.IsLoopback() {
		return netip.Addr{}
	}
	return host
}

// renderCommands returns the commands that start the nodes, as a comment.
func renderCommands(nodes []Node) string {
	var commands []string
	for _, n := range nodes {
		commands = append(commands, "#   "+n.Command())
	}
	return strings.Join(commands, "\n")
}

func (o Options) renderClusterSettings(nodes []Node) string {
	var seeds, trusted []string
	for _, n := range nodes {
		seeds = append(seeds, n.Gossip.String())
	}
	for _, a := range slices.Compact(slices.SortedFunc(slices.Values(o.proxies()), netip.Addr.Compare)) {
		trusted = append(trusted, a.String())
	}
	return fmt.Sprintf(machineClusterSettings, quoteAll(seeds), quoteAll(trusted))
}

// quoteAll returns the items of a YAML list.
func quoteAll(items []string) string {
	var quoted []string
	for _, item := range items {
		quoted = append(quoted, strconv.Quote(item))
	}
	return strings.Join(quoted, ", ")
}

// renderConfig adds the logins and rules, which are the same for machines and containers.
func renderConfig(header, clusterSettings string, o Options) string {
	roomAccess := roomsFromToken
	if o.Backend != "" {
		roomAccess = fmt.Sprintf(roomsFromBackend, o.Backend)
	}

	postgres := ""
	if o.Postgres {
		postgres = postgresSection
	}

	return strings.NewReplacer(
		"$POSTGRES", postgres,
		"$ROOM_ACCESS", roomAccess,
		"$HEADER", header,
		"$CLUSTER", clusterSettings,
	).Replace(configTemplate)
}

func clientAddresses(nodes []Node) (addresses []string) {
	for _, n := range nodes {
		addresses = append(addresses, n.Client.String())
	}
	return addresses
}

// renderNginx replaces the template's domain and its three example nodes.
func renderNginx(addresses []string, domain string) string {
	const firstNode = "10.0.0.1:8080"
	var b strings.Builder
	for line := range strings.Lines(nginxTemplate) {
		switch {
		case strings.Contains(line, firstNode):
			for _, address := range addresses {
				b.WriteString(strings.Replace(line, firstNode, address, 1))
			}
		case !strings.Contains(line, "server 10.0.0."):
			b.WriteString(strings.Replace(line, "app.example", domain, 1))
		}
	}
	return b.String()
}
