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
	argsSynopsis: "DIR [--containers] [--crossbar FILE] [--nodes IP,IP,IP] [--domain NAME] [--proxy IP] [flags]",
	summary:      "write a secured cluster's configuration, secrets and proxy set-up",
	help: `
init writes kleeblatt.yaml with a backend user, token logins and rules that deny by default. It also writes a file
for each node, fresh secrets in private files, data directories and an nginx configuration, and prints the next commands.

It creates only the files that are missing, and never changes one. Run it once, and copy DIR to each machine, because
all nodes need the same secrets. If kleeblatt.yaml exists, init adds no files for nodes. It refuses a directory
in which a power cut has left empty files.

Two set-ups, such as production and staging, can share a machine and one nginx if their domains and ports differ.

With --crossbar, the logins, rules and listeners come from Crossbar's configuration, as with kleeblatt import, and
nginx takes over Crossbar's ports and paths. The exit status is 3 if the import is partial.

With --containers, init writes one configuration without secrets, a private .env, a Compose file with nginx, and a
Kubernetes Deployment. It adds .env to .gitignore. One directory cannot hold both kinds of set-up.
`,
}

func init() { initCommand.run = runInit }

func runInit(_ context.Context, args []string, io stdio) error {
	var o scaffold.Options
	fs := initCommand.newFlagSet(io)
	containers := fs.Bool("containers", false, "write a set-up for Docker Compose and Kubernetes")
	crossbarFile := fs.String("crossbar", "", "take the logins, rules and listeners from this `FILE` of Crossbar")
	salted := addSaltedSecretsFlag(fs)
	hosts := fs.String("nodes", "127.0.0.1,127.0.0.1,127.0.0.1",
		"private IP `ADDRESSES` of the nodes, separated by commas")
	proxies := fs.String("proxy", "",
		"IP `ADDRESSES` of the machines that run nginx, if these are not the nodes' machines")
	fs.StringVar(&o.Domain, "domain", scaffold.LocalDomain, "host `NAME` of the site, which also names the nodes")
	fs.StringVar(&o.Backend, "backend", "",
		"`URL` at which your backend authorizes users, instead of listing their rooms in tokens")
	fs.BoolVar(&o.Postgres, "postgres", false,
		"relay events and rechecks from the PostgreSQL database in $DATABASE_URL")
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

	if *crossbarFile != "" && (*containers || o.Postgres || o.Backend != "") {
		return usageErrorf("--crossbar cannot be combined with --containers, --backend or --postgres")
	}
	if *crossbarFile == "" && *salted != "" {
		return usageErrorf("--salted-secrets applies only to --crossbar")
	}

	o.Hosts, err = parseAddresses("--nodes", *hosts)
	if err != nil {
		return err
	}
	o.Proxies, err = parseAddresses("--proxy", *proxies)
	if err != nil {
		return err
	}

	dir := args[0]
	_, err = os.Lstat(filepath.Join(dir, scaffold.ConfigFile))
	o.HasConfig = err == nil
	if *containers {
		return initContainers(io.stdout, dir, o, fs)
	}

	absoluteDir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	o.DirName = filepath.Base(absoluteDir)

	if *crossbarFile != "" {
		return initFromCrossbar(io, dir, o, *crossbarFile, *salted)
	}

	setup, err := scaffold.New(o)
	if err != nil {
		return &usageError{err.Error()}
	}

	if err := writeSetup(io.stdout, dir, setup); err != nil {
		return err
	}

	if o.Postgres {
		printPostgresSteps(io.stdout, "for the nodes")
		fmt.Fprintf(io.stdout,
			"A systemd service does not see your shell's variables. For it, save the URL in secrets/database.url,\n"+
				"and replace \"env: DATABASE_URL\" with \"file: secrets/database.url\" in %s.\n", scaffold.ConfigFile)
	}

	fmt.Fprintf(io.stdout, "\nCheck the configuration:\n  cd %s\n  kleeblatt check %s\n",
		quotePath(dir), scaffold.ConfigFile)
	fmt.Fprintf(io.stdout, "\nFor development, run three nodes in one terminal:\n  kleeblatt demo --config %s\n",
		scaffold.ConfigFile)
	if !o.HasConfig {
		fmt.Fprint(io.stdout, "\nOr start each node by itself:\n")
		printDeploymentSteps(io.stdout, setup.Nodes, o.Domain, o.Domain != scaffold.LocalDomain)
		printBackendSteps(io.stdout, setup.Nodes[0], o.Backend)
		return nil
	}

	printKeptConfig(io.stdout, o)
	return nil
}

func writeSetup(w io.Writer, dir string, setup scaffold.Setup) error {
	return setup.Write(dir, func(f scaffold.File, outcome scaffold.Outcome) {
		fmt.Fprintf(w, "%-7s %s\n", outcome, filepath.Join(dir, f.Path))
	})
}

func printPostgresSteps(w io.Writer, where string) {
	fmt.Fprintf(w, "\nSet DATABASE_URL %s. Add the schema to your migrations, or install it now:\n"+
		"  kleeblatt postgres-schema | psql -1 -v ON_ERROR_STOP=1 \"$DATABASE_URL\"\n", where)
}

func printKeptConfig(w io.Writer, o scaffold.Options) {
	fmt.Fprintf(w, "\n%s was kept, so it still has its own addresses, logins and rules.\n", scaffold.ConfigFile)
	if o.Postgres {
		fmt.Fprintf(w, "--postgres has no effect on it: add the line %s\n", scaffold.PostgresSetting)
	}
	if o.Backend != "" {
		fmt.Fprint(w, "--backend has no effect on it: "+
			"run init in a new directory, and copy the role user and http_procedures from there.\n")
	}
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

// These commands are also in docs/start/production.md.
const (
	serviceCommands = `  cp n1.yaml /etc/kleeblatt/node.yaml
  cp -r kleeblatt.yaml secrets /etc/kleeblatt/
  chgrp -R kleeblatt /etc/kleeblatt && chmod -R g+rX /etc/kleeblatt
  ln -sfT /var/lib/kleeblatt /etc/kleeblatt/data
  systemctl enable kleeblatt && systemctl restart kleeblatt
`
	nginxCommands = `  cp nginx.conf %s
  sed -i 's/worker_connections 768;/worker_connections 16000;/' /etc/nginx/nginx.conf
  grep -q ^worker_rlimit_nofile /etc/nginx/nginx.conf ||
    echo 'worker_rlimit_nofile 20000;' >>/etc/nginx/nginx.conf
  nginx -s reload
`
)

func printDeploymentSteps(w io.Writer, nodes []scaffold.Node, domain string, needsCertificate bool) {
	for _, n := range nodes {
		fmt.Fprintf(w, "  %s\n", n.Command())
	}

	sharesMachine := func(n scaffold.Node) bool { return n.Admin != nodes[0].Admin }
	if slices.ContainsFunc(nodes, sharesMachine) {
		fmt.Fprint(w, "\nThe systemd service runs one node per machine. "+
			"For that, run init in a new directory, with the machines' addresses in --nodes.\n")
	} else {
		fmt.Fprint(w, "\nFor production, install the Debian package on each machine, and copy this directory there. "+
			"Then run as root,\nwith that machine's file in the first line. "+
			"This replaces any other set-up that the service runs:\n"+serviceCommands)
	}

	isPublic := func(n scaffold.Node) bool { return !n.Client.Addr().IsLoopback() && !n.Client.Addr().IsPrivate() }
	if slices.ContainsFunc(nodes, isPublic) {
		fmt.Fprint(w, "The nodes' addresses are not private, and the clients' traffic to them is not encrypted: "+
			"set up TLS on the nodes.\n")
	}

	nginxFile := "/etc/nginx/conf.d/kleeblatt-" + domain + ".conf"
	fmt.Fprintf(w, "\nPut nginx in front and raise its connection limits, as root:\n"+nginxCommands, nginxFile)
	if needsCertificate {
		fmt.Fprintf(w, "  certbot --nginx -d %s\n", domain)
		fmt.Fprintf(w, "  sed -i 's/443 ssl;/443 ssl http2;/' %s && nginx -s reload\n", nginxFile)
	}

	fmt.Fprintf(w, "\nThe status page at http://%s/ asks for the token in secrets/admin.token.\n", nodes[0].Admin)
}

func printBackendSteps(w io.Writer, node scaffold.Node, backend string) {
	fmt.Fprintf(w, "\nPublish as the backend:\n"+
		"  kleeblatt pub --ack --url %q --authid backend --secret-file secrets/backend.password app.public.news hello\n",
		node.URL())
	printSigningSteps(w, backend, "secrets/http.secret", "secrets/token.secret")
}

func printSigningSteps(w io.Writer, backend, httpSecret, tokenSecret string) {
	roomsClaim := `, "rooms": [ROOM, ...]`
	if backend != "" {
		roomsClaim = ""
		fmt.Fprintf(w, "\nThe nodes call app.authorize at your backend's URL, and sign these requests with %s.\n",
			httpSecret)
	}

	fmt.Fprintf(w, `
Your backend signs its users' tokens with HS256 and %s. Their claims are:
  {"iss": "app", "aud": "kleeblatt", "sub": USER, "iat": NOW, "exp": NOW + 900%s}
NOW is the Unix time in seconds. Keep its fraction, so that a token is valid right after a revocation.
`, tokenSecret, roomsClaim)
}
