package scaffold

import (
	"crypto/rand"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ConfigFile is the name of the configuration that all nodes share.
const ConfigFile = "kleeblatt.yaml"

const (
	secretBytes = 32
	// gossipPortStep is the distance between the gossip ports of nodes on one machine, as in kleeblatt demo.
	gossipPortStep = 10
)

var (
	//go:embed kleeblatt.yaml
	configTemplate string
	//go:embed nginx.conf
	nginxTemplate string
)

// Options describes a deployment.
type Options struct {
	Hosts   []netip.Addr // the address of each node; nodes on the same machine get different ports
	Proxies []netip.Addr // the addresses from which nginx connects; the default is Hosts
	Domain  string       // the site's host name
	// The ports of the first node on each machine.
	Port, GossipPort, AdminPort int
}

// Node is one node of a set-up.
type Node struct {
	Name                  string
	Client, Gossip, Admin netip.AddrPort
}

// URL returns the node's WebSocket URL.
func (n Node) URL() string { return "ws://" + n.Client.String() + "/ws" }

// Command returns the command line that starts the node in the set-up's directory.
func (n Node) Command() string {
	return fmt.Sprintf("kleeblatt serve --config %s --name %s --data data/%[2]s --listen %s --gossip %s --admin %s",
		ConfigFile, n.Name, shellWord(n.URL()), shellWord(n.Gossip.String()), n.Admin)
}

// shellWord quotes an IPv6 address, because shells expand its brackets.
func shellWord(word string) string {
	if strings.Contains(word, "[") {
		return `"` + word + `"`
	}
	return word
}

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
}

var domainPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$`)

// New plans a set-up with fresh secrets.
func New(o Options) (Setup, error) {
	if !domainPattern.MatchString(o.Domain) {
		return Setup{}, fmt.Errorf("the domain %q is not a host name such as app.example", o.Domain)
	}
	if len(o.Proxies) == 0 {
		o.Proxies = o.Hosts
	}
	for _, a := range slices.Concat(o.Hosts, o.Proxies) {
		if a.IsUnspecified() || a.IsMulticast() || a.Zone() != "" {
			return Setup{}, fmt.Errorf("%q is not the address of one machine: use an address such as 10.0.0.1", a)
		}
	}
	nodes, err := placeNodes(o)
	if err != nil {
		return Setup{}, err
	}
	const ignoreAll = "*\n"
	files := []File{
		{ConfigFile, 0o644, renderConfig(nodes, o.Proxies)},
		{"nginx.conf", 0o644, renderNginx(nodes, o.Domain)},
		{"secrets", fs.ModeDir | 0o700, ""},
		{"secrets/.gitignore", 0o600, ignoreAll},
	}
	for _, name := range []string{"backend.password", "token.secret", "cluster.key", "identity.key"} {
		secret := make([]byte, secretBytes)
		rand.Read(secret)
		// There is no final newline, so an application reads the same secret whether it trims the file or not.
		files = append(files, File{"secrets/" + name, 0o600, hex.EncodeToString(secret)})
	}
	files = append(files, File{"data", fs.ModeDir | 0o700, ""}, File{"data/.gitignore", 0o600, ignoreAll})
	for _, n := range nodes {
		files = append(files, File{"data/" + n.Name, fs.ModeDir | 0o700, ""})
	}
	return Setup{nodes, files}, nil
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
			return nil, fmt.Errorf("%s and %s cannot reach each other: use a loopback address for all nodes or for none", o.Hosts[0], host)
		}
		machine := host
		if host.IsLoopback() {
			machine = netip.Addr{}
		}
		k := nodesOnHost[machine]
		nodesOnHost[machine]++
		client, gossip, admin := o.Port+k, o.GossipPort+k*gossipPortStep, o.AdminPort+k
		for _, port := range []int{client, gossip, gossip + 1, admin} {
			if port < 1 || port > math.MaxUint16 || slices.Contains(usedPorts[machine], port) {
				return nil, fmt.Errorf("port %d on %s is invalid or needed twice: choose other ports", port, host)
			}
			usedPorts[machine] = append(usedPorts[machine], port)
		}
		nodes = append(nodes, Node{
			Name:   fmt.Sprintf("n%d", i+1),
			Client: netip.AddrPortFrom(host, uint16(client)),
			Gossip: netip.AddrPortFrom(host, uint16(gossip)),
			Admin:  netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(admin)),
		})
	}
	return nodes, nil
}

func renderConfig(nodes []Node, proxies []netip.Addr) string {
	var commands, seeds, trusted []string
	for _, n := range nodes {
		commands = append(commands, "#   "+n.Command())
		seeds = append(seeds, strconv.Quote(n.Gossip.String()))
	}
	for _, a := range slices.Compact(slices.SortedFunc(slices.Values(proxies), netip.Addr.Compare)) {
		trusted = append(trusted, strconv.Quote(a.String()))
	}
	return strings.NewReplacer(
		"$COMMANDS", strings.Join(commands, "\n"),
		"$SEEDS", strings.Join(seeds, ", "),
		"$PROXIES", strings.Join(trusted, ", "),
	).Replace(configTemplate)
}

// renderNginx replaces the template's domain and its three example nodes.
func renderNginx(nodes []Node, domain string) string {
	const firstNode = "10.0.0.1:8080"
	var b strings.Builder
	for line := range strings.Lines(nginxTemplate) {
		switch {
		case strings.Contains(line, firstNode):
			for _, n := range nodes {
				b.WriteString(strings.Replace(line, firstNode, n.Client.String(), 1))
			}
		case !strings.Contains(line, "server 10.0.0."):
			b.WriteString(strings.Replace(line, "app.example", domain, 1))
		}
	}
	return b.String()
}

// Create creates the file below dir, unless something exists at its path. It reports whether it has.
func (f File) Create(dir string) (bool, error) {
	path := filepath.Join(dir, filepath.FromSlash(f.Path))
	var err error
	if f.Mode.IsDir() {
		err = os.Mkdir(path, f.Mode.Perm())
	} else {
		err = createFile(path, f.Mode, f.Text)
	}
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	return err == nil, err
}

func createFile(path string, mode fs.FileMode, text string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	err = errors.Join(err, file.Close())
	if err != nil {
		os.Remove(path) // the next run would keep a partial file
	}
	return err
}
