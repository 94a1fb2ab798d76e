package node

import (
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/telemetry"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// The part of the configuration that may change while the node runs: which clients may join, and what they
// may do.

// makeRealms returns the node's realms, and prepares what authenticates their clients.
func (n *Node) makeRealms() (*route.Realms, error) {
	started := time.Now()
	n.throttle = auth.NewThrottle(n.cfg.Limits.FailedLogins, func() time.Duration { return time.Since(started) })
	n.keys = keys{users: n.userKey(), router: n.routerKey(), tokens: new(tokens)}
	k, err := n.keysFor(&n.cfg)
	if err != nil {
		return nil, err
	}
	configs, templates, err := k.realms(&n.cfg)
	if err != nil {
		return nil, err
	}
	k.tokens.take(n, k.issuers)
	n.realmsInForce.Store(new(n.cfg.Realms))
	return route.NewRealmsOf(configs, templates, n.cfg.Limits.RealmsOnDemand)
}

// Reload takes realms, histories, users, authenticators, tokens, roles, plugins, certificates and cluster keys from another
// configuration, and nothing else of it. It returns when the sessions and grants that it no longer allows have ended.
// After an error nothing has changed. One goroutine at a time may call it.
func (n *Node) Reload(cfg *config.Config) error {
	defer n.reloading()()
	now := *cfg
	now.Realms = cfg.RealmsAfterReload(n.Realms())
	k, err := n.keysFor(&now)
	if err != nil {
		return err
	}
	configs, templates, err := k.realms(&now)
	if err != nil {
		return err
	}
	if err := route.Validate(configs, templates, n.cfg.Limits.RealmsOnDemand); err != nil {
		return err
	}
	plugins, err := n.loadPlugins(cfg.Plugins)
	if err != nil {
		return err
	}
	if err := n.rekey(cfg); err != nil {
		n.closePlugins(plugins, n.plugins.running)
		return err
	}
	n.seatPlugins(plugins)
	n.realms.Guard(configs, templates)
	n.reviewSessions()
	principals := principalsOf(&now)
	n.home.wait(func() { n.cluster.ReloadRealms(configs, templates, principals) })
	n.realmsInForce.Store(&now.Realms)
	n.reviewSessions()
	k.tokens.take(n, k.issuers)
	n.web.renew()
	if cfg.TLS != nil {
		n.tls.Store(cfg.TLS)
	}
	if cfg.LinkTLS != nil {
		n.links.certificates.Set(cfg.LinkTLS)
	}
	inForce := n.cfg
	inForce.Realms, inForce.Histories = now.Realms, now.Histories
	inForce.Users, inForce.Authenticators, inForce.Roles = cfg.Users, cfg.Authenticators, cfg.Roles
	inForce.JWT, inForce.UnlistedRoles, inForce.Anonymous, inForce.Plugins = cfg.JWT, cfg.UnlistedRoles, cfg.Anonymous, cfg.Plugins
	n.offerCompression(&inForce)
	n.settings.Store(new(inForce.Shared(n.cfg.Identity)))
	n.home.Later(func() { n.cluster.CompareSettings(true) })
	n.monitor.Reloaded(telemetry.Certificates(cfg.TLS, cfg.LinkTLS))
	return nil
}

// Realms returns the configuration of the realms that are in force. The caller must not modify it.
func (n *Node) Realms() []config.Realm { return *n.realmsInForce.Load() }

// ReloadFailed raises an alarm until the next successful Reload.
func (n *Node) ReloadFailed(err error) { n.monitor.ReloadFailed(err) }

// reviewPoll is how often reviewSessions checks whether a worker has finished.
const reviewPoll = 2 * time.Millisecond

// reviewSessions has every worker check its sessions against the current configuration, and waits for that.
func (n *Node) reviewSessions() {
	for _, h := range n.executors {
		h.post(worker.Input{Kind: worker.InReloaded})
	}
	for _, h := range n.executors {
		for h.reviewing() {
			time.Sleep(reviewPoll)
		}
	}
}

// reviewing reports whether the worker's review is in progress. It is false once the node has closed.
func (h *executor) reviewing() bool {
	var running atomic.Bool
	h.wait(func() { running.Store(h.worker.Reviewing()) })
	return running.Load()
}

// portTLS is what the ports for clients are opened with: each handshake looks at the certificates of now.
func (n *Node) portTLS() *tls.Config {
	if n.cfg.TLS == nil {
		return nil
	}
	n.tls.CompareAndSwap(nil, n.cfg.TLS)
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return n.tls.Load(), nil }}
}

// keys are the secrets by which users are made, which stay the same while the node runs, and what lets the
// bearers of tokens in.
type keys struct {
	users   []byte
	router  ed25519.PrivateKey
	tokens  *tokens
	issuers *issuerSet // of one configuration; nil: no token lets anybody in
}

// keysFor are the keys with the issuers of that configuration.
func (n *Node) keysFor(cfg *config.Config) (k keys, err error) {
	k = n.keys
	k.issuers, err = k.tokens.open(n, cfg)
	return k, err
}

// realms are the realms and templates of realms, and how clients get into each.
func (k keys) realms(cfg *config.Config) (configs []route.RealmConfig, templates []route.RealmTemplate, err error) {
	users, err := usersOf(cfg, k.users)
	if err != nil {
		return nil, nil, err
	}
	roles, err := rolesOf(cfg.Roles, nil)
	if err != nil {
		return nil, nil, err
	}
	global, listed := groupUsers(users)
	names := roleNames(cfg)
	base, err := auth.NewRealm(auth.RealmConfig{Users: global, Key: k.users, Roles: names})
	if err != nil {
		return nil, nil, err
	}
	for _, r := range cfg.Realms {
		realm := realmConfig(r)
		if realm.Roles, err = rolesOf(r.Roles, roles); err != nil {
			return nil, nil, fmt.Errorf("realm %s: %w", r.Name, err)
		}
		realm.Histories = historiesOf(cfg, r.Name)
		realm.TopicHistories = topicHistoriesOf(cfg, r.Name)
		c := auth.RealmConfig{
			Name: r.Name, Anonymous: cfg.Anonymous != "", AnonymousRole: cfg.Anonymous, Base: base, Users: listed[r.Name], Key: k.users,
			Authenticators: authenticatorsOf(cfg, r.Name), Tokens: k.issuers.For(r.Name, r.Name), Roles: names, RouterKey: k.router,
		}
		if realm.Auth, err = auth.NewRealm(c); err != nil {
			return nil, nil, err
		}
		if !r.Template() {
			configs = append(configs, realm)
			continue
		}
		t := route.RealmTemplate{Pattern: r.Name, RealmConfig: realm}
		c.Base = realm.Auth
		if t.AuthFor, err = k.ownAuth(cfg, c, listed); err != nil {
			return nil, nil, err
		}
		templates = append(templates, t)
	}
	return configs, templates, nil
}

// ownAuth is how clients get into those realms of a template that users or issuers list by name. Users and issuers
// that list the template apply to them all. c is the template's configuration, with the template as its Base.
func (k keys) ownAuth(cfg *config.Config, c auth.RealmConfig, listed map[string][]auth.User) (map[string]*auth.Realm, error) {
	names := slices.Sorted(maps.Keys(listed))
	for i := range cfg.JWT {
		names = append(names, cfg.JWT[i].Realms...)
	}
	own := map[string]*auth.Realm{}
	for _, name := range names {
		if own[name] != nil || !wamp.RealmFits(c.Name, name) {
			continue
		}
		named := c
		named.Name, named.Tokens = name, k.issuers.For(c.Name, name)
		named.Users = slices.DeleteFunc(slices.Clone(listed[name]), func(u auth.User) bool { return slices.Contains(u.Realms, c.Name) })
		var err error
		if own[name], err = auth.NewRealm(named); err != nil {
			return nil, err
		}
	}
	return own, nil
}

// groupUsers returns the users that may join every realm, and the others by each realm or template that they list.
func groupUsers(users []auth.User) (global []auth.User, listed map[string][]auth.User) {
	listed = map[string][]auth.User{}
	for _, u := range users {
		if u.Realms == nil {
			global = append(global, u)
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(u.Realms))) {
			listed[name] = append(listed[name], u)
		}
	}
	return global, listed
}

// authenticatorsOf are those who are asked about clients of a realm.
func authenticatorsOf(cfg *config.Config, realm string) (out []*auth.Authenticator) {
	for i := range cfg.Authenticators {
		if a := &cfg.Authenticators[i]; a.For(realm) {
			out = append(out, &auth.Authenticator{Procedure: a.Procedure, Realm: a.Realm, Methods: a.Methods, Timeout: a.Timeout})
		}
	}
	return out
}

// roleNames are the roles of which the configuration speaks, those of users aside.
func roleNames(cfg *config.Config) []string {
	names := []string{}
	for _, r := range cfg.Roles {
		names = append(names, r.Name)
	}
	return append(names, cfg.GivenRoles()...)
}

// principalsOf are who may have a session.
func principalsOf(cfg *config.Config) *route.Principals {
	who := &route.Principals{Anonymous: cfg.Anonymous, KeepGrants: cfg.ReloadKeepsGrants}
	anyRole := len(cfg.Authenticators) > 0 // authenticators may give any that there is
	if anyRole {
		who.Vouched = append(roleNames(cfg), cfg.Anonymous)
	}
	for i := range cfg.JWT {
		who.Bearers = append(who.Bearers, cfg.JWT[i].Rules.GivenRoles()...)
	}
	for _, u := range cfg.Users {
		who.Users = append(who.Users, auth.User{AuthID: u.AuthID, Role: u.Role, Realms: u.Realms})
		if anyRole {
			who.Vouched = append(who.Vouched, u.Role)
		}
	}
	return who
}

// rolesOf returns the global roles if global is nil, and otherwise those of a realm that lists these roles.
func rolesOf(roles []config.Role, global map[string]*route.RoleConfig) (map[string]*route.RoleConfig, error) {
	out := map[string]*route.RoleConfig{}
	maps.Copy(out, global)
	for _, r := range roles {
		c := &route.RoleConfig{Limits: sessionLimits(r.Limits), Trust: r.Trust, Compress: workerCompression[r.Compress], OfRealm: global != nil}
		if r.Rules != nil {
			var err error
			if c.Rules, err = auth.NewRules(r.Rules); err != nil {
				return nil, fmt.Errorf("role %s: %w", r.Name, err)
			}
		}
		if a := r.Authorizer; a != nil {
			c.Authorizer = &route.Authorizer{Procedure: a.Procedure, Realm: a.Realm, Timeout: a.Timeout, Lifetime: a.Cache}
		}
		out[r.Name] = c
	}
	return out, nil
}

// usersOf derives what is kept of the users' passwords.
func usersOf(cfg *config.Config, key []byte) (out []auth.User, err error) {
	for i := range cfg.Users {
		c := &cfg.Users[i]
		u := auth.User{AuthID: c.AuthID, Role: c.Role, Realms: c.Realms, Ticket: c.Ticket, Keys: c.Cryptosign, Certificates: c.Certificates}
		if k := c.CRA; k != nil && k.Key != "" {
			u.CRA = &auth.CRAKey{Key: []byte(k.Key), Salt: k.Salt, Iterations: k.Iterations, KeyLen: k.KeyLen}
		} else if k != nil {
			u.CRA, err = auth.NewCRAKey(k.Secret, k.Salt, k.Iterations, k.KeyLen)
		}
		if k := c.Scram; k != nil && err == nil {
			u.Scram, err = scramKey(key, c.AuthID, k)
		}
		if err != nil {
			return nil, fmt.Errorf("user %s: %w", c.AuthID, err)
		}
		out = append(out, u)
	}
	return out, nil
}

func scramKey(key []byte, authID string, k *config.Scram) (*auth.ScramKey, error) {
	if k.StoredKey != nil {
		kdf := k.KDF
		if kdf == "" {
			kdf = auth.KDFPBKDF2
		}
		return &auth.ScramKey{KDF: kdf, Salt: k.Salt, Iterations: k.Iterations, Memory: k.Memory, StoredKey: k.StoredKey, ServerKey: k.ServerKey}, nil
	}
	salt := k.Salt
	if salt == nil {
		salt = auth.SaltFor(key, authID)
	}
	return auth.NewScramKey(k.KDF, k.Password, salt, k.Iterations, k.Memory)
}
