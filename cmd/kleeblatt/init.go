//go:build !slim

package main

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"kleeblatt/internal/node/scaffold"
)

var initCommand = &command{
	name:         "init",
	argsSynopsis: "DIR [--nodes IP,IP,IP] [--domain NAME] [--proxy IP]",
	summary:      "write a secured cluster's configuration, secrets and proxy set-up",
	help: `
init writes kleeblatt.yaml with a backend user, token logins and rules that deny by default. It also writes fresh
secrets in private files, data directories and an nginx configuration, and prints the next commands.

It creates only the files that are missing, and never changes one. Run it once, and copy DIR to each machine, because
all nodes need the same secrets.
`,
}

func init() { initCommand.run = runInit }

func runInit(_ context.Context, args []string, io stdio) error {
	var o scaffold.Options
	fs := initCommand.newFlagSet(io)
	hosts := fs.String("nodes", "127.0.0.1,127.0.0.1,127.0.0.1", "private IP `ADDRESSES` of the nodes, separated by commas")
	proxies := fs.String("proxy", "", "IP `ADDRESSES` of the machines that run nginx, if these are not the nodes' machines")
	fs.StringVar(&o.Domain, "domain", "localhost", "host `NAME` of the site")
	fs.IntVar(&o.Port, "port", 8080, "first client port")
	fs.IntVar(&o.GossipPort, "gossip-port", 7946, "first gossip port")
	fs.IntVar(&o.AdminPort, "admin-port", 9090, "first admin port")
	args, err := parseFlags(fs, args)
	if err != nil {
		return err
	}
	if len(args) != 1 || args[0] == "" {
		return usageErrorf("specify one DIR")
	}
	o.Hosts, err = parseAddresses("--nodes", *hosts)
	if err != nil {
		return err
	}
	o.Proxies, err = parseAddresses("--proxy", *proxies)
	if err != nil {
		return err
	}
	setup, err := scaffold.New(o)
	if err != nil {
		return &usageError{err.Error()}
	}

	dir := args[0]
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	isNewConfig := false
	for _, f := range setup.Files {
		created, err := f.Create(dir)
		if err != nil {
			return err
		}
		if created && f.Path == scaffold.ConfigFile {
			isNewConfig = true
		}
		if !f.Mode.IsDir() {
			fmt.Fprintf(io.stdout, "%-7s %s\n", map[bool]string{true: "created", false: "kept"}[created], filepath.Join(dir, f.Path))
		}
	}
	fmt.Fprintf(io.stdout, "\nCheck the configuration:\n  cd %s\n  kleeblatt check %s\n", quotePath(dir), scaffold.ConfigFile)
	fmt.Fprintf(io.stdout, "\nFor development, run three nodes in one terminal:\n  kleeblatt demo --config %s\n", scaffold.ConfigFile)
	if isNewConfig {
		printDeploymentSteps(io.stdout, setup.Nodes, o.Domain)
	} else {
		fmt.Fprintf(io.stdout, "\n%s was kept, so it still has its own addresses and logins.\n", scaffold.ConfigFile)
	}
	return nil
}

func parseAddresses(flag, list string) ([]netip.Addr, error) {
	var addrs []netip.Addr
	for word := range strings.FieldsSeq(strings.ReplaceAll(list, ",", " ")) {
		a, err := netip.ParseAddr(word)
		if err != nil {
			return nil, usageErrorf("%s: %q is not an IP address such as 10.0.0.1", flag, word)
		}
		addrs = append(addrs, a.Unmap())
	}
	return addrs, nil
}

var plainPathPattern = regexp.MustCompile(`^[\w./:\\-]+$`)

// quotePath returns a path as one word for a shell.
func quotePath(path string) string {
	if plainPathPattern.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

func printDeploymentSteps(w io.Writer, nodes []scaffold.Node, domain string) {
	if nodes[0].Client.Addr().IsLoopback() {
		fmt.Fprint(w, "\nFor production, run each node under a supervisor such as systemd:\n")
	} else {
		fmt.Fprint(w, "\nFor production, copy the directory to each machine, and run its node under a supervisor such as systemd:\n")
	}
	for _, n := range nodes {
		fmt.Fprintf(w, "  %s\n", n.Command())
	}
	isPublic := func(n scaffold.Node) bool { return !n.Client.Addr().IsLoopback() && !n.Client.Addr().IsPrivate() }
	if slices.ContainsFunc(nodes, isPublic) {
		fmt.Fprint(w, "These addresses are not private, and traffic to and between the nodes is not encrypted: set up TLS on the nodes.\n")
	}
	fmt.Fprintf(w, "\nPublish as the backend:\n  kleeblatt pub --ack --url %q --authid backend --secret-file secrets/backend.password app.public.news hello\n",
		nodes[0].URL())
	fmt.Fprint(w, "\nPut nginx in front, as root:\n  cp nginx.conf /etc/nginx/conf.d/kleeblatt.conf && nginx -s reload\n")
	if domain != "localhost" {
		fmt.Fprintf(w, "  certbot --nginx -d %s\n", domain)
	}
	fmt.Fprint(w, `
Your backend signs its users' tokens with HS256 and secrets/token.secret. Their claims are:
  {"iss": "app", "aud": "kleeblatt", "sub": USER, "iat": NOW, "exp": NOW + 900, "rooms": [ROOM, ...]}
`)
}
