package config

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"strings"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/datadir"
	"kleeblatt/internal/textfile"
)

// env is what the machine adds; tests bring their own.
type env struct {
	hostname func() (string, error)
	suffix   func() string
	cpus     func() int
	variable func(name string) (value string, given bool)
	environ  func() []string // all variables as NAME=VALUE; nil: none
}

func systemEnv() env {
	return env{
		hostname: os.Hostname,
		suffix:   randomSuffix,
		cpus:     func() int { return runtime.GOMAXPROCS(0) },
		variable: os.LookupEnv,
		environ:  os.Environ,
	}
}

// randomSuffix tells nodes on one host apart: 5 letters of 32 are 33 million.
func randomSuffix() string {
	const letters = "0123456789abcdefghjkmnpqrstvwxyz"
	var b [5]byte
	for i := range b {
		b[i] = letters[rand.N(len(letters))]
	}
	return string(b[:])
}

func parse(words []string, e env) (Config, error) {
	p := newParser(e)
	if err := p.parse(words); err != nil {
		return Config{}, err
	}
	return p.config, nil
}

// parse reads all sources. The error is flag.ErrHelp, else all problems.
func (p *parser) parse(words []string) error {
	file, fromFlags, err := p.args(words)
	if err != nil {
		return err
	}
	if file == "" {
		named, _ := p.env.variable(fileVariable)
		file = trim(named)
	}
	var fromFile []assignment
	if file != "" {
		p.config.File = file
		fromFile = p.read(file)
	} else if len(p.given) > 0 {
		fromFile = p.file(p.givenName, p.given)
	}
	fromVariables := p.variables()
	p.warnOfIgnoredVariables()
	p.defaults()
	p.assign(fromFile)
	p.assign(fromVariables)
	p.assign(fromFlags)
	p.limitRealms()
	p.formulas()
	p.files()
	p.rules()
	return p.verdict()
}

// verdict is all that is wrong, or nil.
func (p *parser) verdict() error {
	if len(p.problems) == 0 {
		return nil
	}
	return p.problems.sorted()
}

// read reads the file. One that holds nothing at all was most likely emptied by a full disk or a crash, and
// to go on with the defaults would let everybody in.
func (p *parser) read(file string) []assignment {
	saved, err := readFile(file, fileMax, redact)
	if err != nil {
		p.fail(place{flag: "--" + configFlag}, "%v", err)
		return nil
	}
	p.config.Text = saved
	text, err := textfile.Decode(saved)
	if err != nil {
		p.fail(place{flag: "--" + configFlag}, "%s %v", file, err)
		return nil
	}
	if st, err := os.Stat(file); err == nil && st.Mode().IsRegular() && len(bytes.TrimSpace(text)) == 0 {
		p.fail(place{flag: "--" + configFlag}, "%s is empty, possibly because of a full disk or a crash: restore it, "+
			"or write {} to use the defaults", file)
		return nil
	}
	return p.file(file, text)
}

// defaults sets what does not depend on anything else; a source that sets an option replaces its default.
func (p *parser) defaults() {
	for i := range options {
		o := &options[i]
		if formulas[o.key] {
			continue
		}
		if err := o.set(&p.config, o.def); err != nil {
			panic("config: the default of " + o.key + " is invalid: " + err.Error())
		}
	}
}

// assign sets the values of one source. Its lists replace those that were there.
func (p *parser) assign(as []assignment) {
	begun := map[string]bool{}
	for _, a := range as {
		if !begun[a.opt.key] || !a.opt.list {
			begun[a.opt.key] = true
			p.at[a.opt.key], p.said[a.opt.key] = nil, nil
			if a.opt.list {
				p.clear(a.opt.key)
			}
		}
		p.at[a.opt.key] = append(p.at[a.opt.key], a.at)
		if a.empty {
			continue
		}
		p.said[a.opt.key] = append(p.said[a.opt.key], a.value)
		if err := a.opt.set(&p.config, a.value); err != nil {
			if a.at.line > 0 {
				err = fmt.Errorf("%s: %w", a.opt.key, err)
			}
			p.fail(a.at, "%v", err)
		}
	}
}

func (p *parser) clear(key string) {
	c := &p.config
	switch key {
	case "listen":
		c.Listen = nil
	case "history":
		c.Histories = nil
	case "realm":
		c.Realms = nil
	case "allowed_origins":
		c.AllowedOrigins = nil
	case "trusted_proxies":
		c.TrustedProxies = nil
	case "join":
		c.Join = nil
	case "cluster_key_file":
		c.ClusterKeyFile = nil
	case "admin_hosts":
		c.AdminHosts = nil
	case "metrics_prefixes":
		c.MetricsPrefixes = nil
	case "calls_failing_ignore":
		c.CallsFailingIgnore = nil
	}
}

// formulas computes the defaults that depend on something.
func (p *parser) formulas() {
	c := &p.config
	c.AnonymousSaid = len(p.at["anonymous"]) > 0
	if !c.AnonymousSaid && !c.Guarded {
		c.Anonymous = auth.RoleAnonymous
	}
	if c.Workers == 0 {
		c.Workers = min(p.env.cpus(), workersMax)
	}
	if c.NameSaid = len(p.at["name"]) > 0; c.Name == "" && !c.NameSaid {
		c.Name = p.defaultName()
	}
	if c.Link == "" && c.Gossip != "" && checkHostPort(c.Gossip) == nil {
		link, err := nextPort(c.Gossip)
		if err != nil {
			p.fail(p.where("gossip", 0), "%v", err)
		}
		c.Link = link
	}
}

// defaultName is the name that the data directory remembers, or the host's with a suffix that tells its nodes
// apart.
func (p *parser) defaultName() string {
	if name := datadir.StoredName(p.config.Data); name != "" {
		return name
	}
	host, _ := p.env.hostname()
	host, _, _ = strings.Cut(strings.ToLower(host), ".")
	host = strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '-' {
			return r
		}
		return -1
	}, host)
	if host == "" {
		host = "node"
	}
	const hostMax = 40 // of swim.NameMax
	return host[:min(len(host), hostMax)] + "-" + p.env.suffix()
}

// files reads what the configuration points at.
func (p *parser) files() {
	p.portTLS()
	p.linkTLS()
	p.clusterKeys()
}

// portTLS reads the certificate for clients, and the authorities that sign theirs.
func (p *parser) portTLS() {
	c := &p.config
	switch {
	case c.Cert != "" && c.Key != "":
		pair, err := keyPair(c.Cert, c.Key)
		if err != nil {
			p.fail(p.where("cert", 0), "cannot use the certificate and key: %v", err)
			break
		}
		p.dates("cert", c.Cert, pair.Leaf)
		c.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	case c.Cert != "":
		p.fail(p.where("cert", 0), "the certificate requires its private key: set --key FILE")
	case c.Key != "":
		p.fail(p.where("key", 0), "the private key requires its certificate: set --cert FILE")
	}
	p.clientCA()
}

func (p *parser) clusterKeys() {
	c := &p.config
	for i, file := range c.ClusterKeyFile {
		key := p.secretFile("cluster_key_file", i, file)
		if i == 0 {
			c.ClusterKey = key
		} else {
			c.AcceptedKeys = append(c.AcceptedKeys, key)
		}
	}
	switch {
	case c.IdentityFile != "":
		c.Identity = p.secretFile("identity_file", 0, c.IdentityFile)
	case len(c.ClusterKeyFile) > 1:
		p.fail(p.where("cluster_key_file", 1), "before you rotate the cluster key, set --identity-file FILE to a copy "+
			"of the current key on all nodes. Otherwise the IDs that clients hold, which are derived from that "+
			"secret, would change")
	default:
		c.Identity = c.ClusterKey
	}
}

// secretFile reads a secret that the nodes share.
func (p *parser) secretFile(option string, i int, file string) []byte {
	key, err := readRandom("key", file)
	if err != nil {
		p.fail(p.where(option, i), "%v", err)
		return nil
	}
	if everybodyReads(file) {
		p.config.Warnings = append(p.config.Warnings, fmt.Sprintf("the cluster key file is world-readable: chmod o-r %s", file))
	}
	return key
}

// readRandom reads a random secret. what is its name for people.
func readRandom(what, file string) ([]byte, error) {
	saved, err := readBounded(file, clusterKeyMax)
	if err != nil {
		return nil, err
	}
	secret := bytes.TrimSpace(textfile.Secret(saved))
	if len(secret) < clusterKeyMin {
		return nil, fmt.Errorf("the %s in %s has %d bytes, but needs at least %d. Generate a new one: head -c 32 "+
			"/dev/urandom | base64 > %s", what, file, len(secret), clusterKeyMin, file)
	}
	return secret, nil
}

// everybodyReads says whether every user of this machine can read the file.
func everybodyReads(file string) bool {
	st, err := os.Stat(file)
	return err == nil && runtime.GOOS != "windows" && st.Mode().Perm()&0o004 != 0
}

// clientCA makes the TLS ports look at the certificates of clients that have one.
func (p *parser) clientCA() {
	c := &p.config
	switch {
	case c.ClientCA == "":
		return
	case c.TLS == nil:
		p.fail(p.where("client_ca", 0), "client certificates require TLS: also set --cert FILE and --key FILE")
		return
	}
	pool, certs, err := ReadCertificates(c.ClientCA)
	if err != nil {
		p.fail(p.where("client_ca", 0), "%v", err)
		return
	}
	p.dates("client_ca", c.ClientCA, certs...)
	c.TLS.ClientCAs, c.TLS.ClientAuth = pool, tls.VerifyClientCertIfGiven
}

// clusterKeyMin bytes resist guessing when they are random; clusterKeyMax keeps a wrong file from being taken
// for a key.
const (
	clusterKeyMin = 16
	clusterKeyMax = 4096
)

// readBounded reads a file that the configuration names.
func readBounded(path string, most int64) ([]byte, error) {
	return readFile(path, most, shownPath)
}

// readFile reads at most that many bytes. shown returns how the error names a file that cannot be opened.
func readFile(path string, most int64, shown func(path string) string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		var pe *fs.PathError
		if errors.As(err, &pe) {
			return nil, fmt.Errorf("%s cannot be read: %w", shown(path), pe.Err)
		}
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, most+1))
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", path, errors.Unwrap(err))
	}
	if int64(len(b)) > most {
		return nil, fmt.Errorf("%s is larger than %s", path, formatBytes(most))
	}
	return b, nil
}

// rules checks what concerns several options at once.
func (p *parser) rules() {
	c := &p.config
	p.listenRules()
	p.clusterRules()
	p.assignRealmRoles()
	p.roleRules()
	p.closeRoles()
	p.operateRules()
	if c.Limits.FirstMessageBytes > c.Limits.MessageBytes {
		p.fail(p.where("limits.first_message", 0), "the limit before WELCOME (%s) exceeds limits.message (%s)",
			formatBytes(int64(c.Limits.FirstMessageBytes)), formatBytes(int64(c.Limits.MessageBytes)))
	}
	for i, n := range c.TrustedProxies {
		if n.IsValid() && n.Bits() == 0 {
			p.warn(p.where("trusted_proxies", i), "%s matches every address, so any client could spoof its address: "+
				"list only your proxies", n)
		}
	}
	p.realmRules()
	p.userRules()
	p.authenticatorRules()
	p.historyRules()
	p.jwtRules()
	p.warnOfLostLogins()
	p.pluginRules()
	if c.Anonymous == "" && !c.knowsAnybody() && !p.usersWrong {
		at := p.where("anonymous", 0)
		if at.line == 0 && p.usersAt.line > 0 {
			at = p.usersAt
		}
		p.fail(at, "no client could join: define users in the configuration file, or allow anonymous clients with anonymous: %s", auth.RoleAnonymous)
	}
	for _, r := range c.Roles {
		if a := r.Authorizer; a != nil && a.Realm != "" && !p.serves(a.Realm) {
			p.fail(p.rolesAt[r.Name], "role %s uses an authorizer in realm %s, which this node does not serve", r.Name, a.Realm)
		}
	}
}

func (p *parser) listenRules() {
	c := &p.config
	if len(c.Listen) == 0 {
		p.fail(p.where("listen", 0), "specify at least one client listener")
	}
	seen := map[string]bool{}
	for i, l := range c.Listen {
		at := p.where("listen", i)
		if l.URL == "" {
			continue // reported
		}
		if l.TLS() && c.Cert == "" {
			p.fail(at, "%s requires --cert FILE and --key FILE", l.URL)
		}
		if l.Scheme != "unix" && !c.Insecure && !isLoopback(l.Addr) && c.Anonymous != "" {
			p.fail(at, "anyone who can reach %s could join without authentication: use 127.0.0.1, define users in the "+
				"configuration file, or allow it with --insecure", l.URL)
		}
		if _, port, _ := net.SplitHostPort(l.Addr); port != "0" {
			if seen[l.Addr] {
				p.fail(at, "%s is specified twice", l.Addr)
			}
			seen[l.Addr] = true
		}
	}
}

func (p *parser) clusterRules() {
	c := &p.config
	if c.Gossip == "" {
		for _, key := range append([]string{"link", "join", "advertise"}, linkKeys...) {
			if len(p.at[key]) > 0 {
				p.fail(p.where(key, 0), "--gossip is off, but clustering requires a gossip address")
			}
		}
		return
	}
	p.advertiseRules()
	for i, seed := range c.Join {
		if err := swim.CheckSeedFile(seed); err != nil && swim.CheckSeed(seed) == nil { // only a warning, because the file may be written later
			p.warn(p.where("join", i), "the seed file is unusable, so the node may not find its cluster: %v", err)
		}
	}
	if len(c.ClusterKeyFile) > 0 || c.Insecure {
		return
	}
	open := func(addr string) bool { return addr != "" && checkHostPort(addr) == nil && !isLoopback(addr) }
	if open(c.Gossip) {
		p.fail(p.where("gossip", 0), "any node that can reach %s could join the cluster: set --cluster-key-file FILE, "+
			"or allow it with --insecure", c.Gossip)
	}
	if open(c.Link) && len(p.at["link"]) > 0 && c.LinkCert == "" {
		p.fail(p.where("link", 0), "any node that can reach %s could join the cluster: set --cluster-key-file FILE or "+
			"--link-cert FILE, or allow it with --insecure", c.Link)
	}
}
