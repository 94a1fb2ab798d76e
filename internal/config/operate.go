package config

import "bytes"

// AdminGuarded says that other machines reach the admin address, so that it speaks HTTPS and wants the token.
// With insecure it stands open, as it is.
func (c *Config) AdminGuarded() bool { return c.Admin != "" && !c.Insecure && !isLoopback(c.Admin) }

// operateRules checks how operators reach the node, and how it ends.
func (p *parser) operateRules() {
	c := &p.config
	if checkHostPort(c.Admin) == nil && c.AdminGuarded() && (c.AdminTokenFile == "" || c.Cert == "") {
		p.fail(p.where("admin", 0), "everybody who reaches %s could read the node's state: use 127.0.0.1, "+
			"give --admin-token-file FILE and --cert FILE, or allow it with --insecure", c.Admin)
	}
	if file := c.AdminTokenFile; file != "" {
		if c.Insecure && checkHostPort(c.Admin) == nil && !isLoopback(c.Admin) {
			p.fail(p.where("admin_token_file", 0), "with insecure others could read the token on its way to %s: leave "+
				"insecure out and give --cert FILE, or use 127.0.0.1", c.Admin)
		}
		if tokens, err := ReadAdminTokens(file); err != nil {
			p.fail(p.where("admin_token_file", 0), "%v", err)
		} else if bytes.ContainsRune(tokens[0].Secret, '\n') {
			p.warn(p.where("admin_token_file", 0), "no request can have the token in %s, because it has several lines: write one "+
				"line, or %s", file, adminTokenForm)
		} else if everybodyReads(file) {
			p.warn(p.where("admin_token_file", 0), "every user of this machine can read the token: chmod o-r %s", file)
		}
	}
	if c.DrainDelay > 0 && c.DrainDelay >= c.DrainTimeout {
		p.fail(p.where("drain_delay", 0), "%s leaves no time for calls and clients: drain_timeout, %s, has to be "+
			"longer", c.DrainDelay, c.DrainTimeout)
	}
}
