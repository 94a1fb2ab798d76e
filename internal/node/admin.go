package node

import (
	"errors"
	"fmt"

	"kleeblatt/internal/base/errno"
	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// startAdmin opens the health port, the admin port, and the socket for local commands.
func (n *Node) startAdmin() error {
	c := &n.cfg
	open := func(s *admin.Server, err error) error {
		if err == nil {
			n.adminServers = append(n.adminServers, s)
		}
		return err
	}

	a := admin.Config{Addr: c.Health, Source: n, Log: n.log}
	if c.Health != "" {
		if err := open(admin.StartHealthServer(a)); err != nil {
			return fmt.Errorf(
				"health port: %w: %s, or choose another with --health", err, errno.ListenRemedy(err))
		}
	}
	if c.Admin == "" {
		return nil
	}

	a.Addr = c.Admin
	a.AllowedHostNames = c.AdminHosts
	a.Operator = adminOperator{n}
	a.RequireToken = c.AdminGuarded()
	a.OnTokenRefused = n.clientLog.LogAdminRejection
	a.Retained = metaapi.RetainedAdmin{Realms: n.realms, RunOnClusterLoop: n.runMetaOnClusterLoop}
	a.Backups = backupAdapter{n}
	a.Cluster = metaapi.ClusterAdmin{RunOnClusterLoop: n.runMetaOnClusterLoop}
	a.LogSampler = n.clientLog.Sampler
	a.Histories = metaapi.HistoryAdmin{
		Realms:      n.realms,
		ClusterLoop: metaapi.ClusterAdmin{RunOnClusterLoop: n.runMetaOnClusterLoop},
	}
	a.StopChecker = adminOperator{n}
	a.Traffic = n.trafficSource()
	a.Tail = n.watchTail
	a.HasValidSignature = n.authKeys.issuerManager.hasValidSignature
	if a.RequireToken {
		a.TLS = n.clientTLSConfig()
	}
	if c.HasAdminTokens() {
		a.LoadTokens = func() ([]admin.Token, error) { return readAdminTokens(c) }
	}

	if err := open(admin.Start(a)); err != nil {
		return fmt.Errorf(
			"admin port: %w: %s, choose another with --admin, or set --admin off",
			err, errno.ListenRemedy(err))
	}
	n.adminPort = n.adminServers[len(n.adminServers)-1]

	if err := open(admin.StartSocket(a, n.name, c.Data)); err != nil {
		n.log.Info("no admin socket: local commands must use the admin port", "err", err)
	}
	return nil
}

func readAdminTokens(c *config.Config) (tokens []admin.Token, err error) {
	all, err := c.AdminTokens()
	for _, t := range all {
		tokens = append(tokens, admin.Token(t))
	}
	return tokens, err
}

// OnReload sets the function that reloads the configuration at an operator's request. It may be
// called concurrently.
func (n *Node) OnReload(reload func() (admin.Reloaded, error)) { n.reloadFunc.Store(&reload) }

// adminOperator adapts a Node to admin.Operator and admin.StopChecker.
type adminOperator struct{ node *Node }

var errClosed = errors.New("the node has shut down")

func (o adminOperator) Reload() (admin.Reloaded, error) {
	reload := o.node.reloadFunc.Load()
	if reload == nil {
		return admin.Reloaded{}, errors.New("this node cannot reload its configuration: restart it")
	}
	return (*reload)()
}

// reloadForCluster implements metaapi.Config.Reload.
func (n *Node) reloadForCluster(a *admin.AuditEntry, done func(admin.Reloaded, error)) {
	go func() {
		result, err := adminOperator{n}.Reload()
		a.SetReloadOutcome(result, err)
		a.Log(n.log)
		n.clusterExecutor.RunLater(func() { done(result, err) })
	}()
}

// Drain requests a graceful shutdown, which Node.Serve carries out.
func (o adminOperator) Drain() { o.node.requestDrain() }

func (o adminOperator) ForgetNode(node string) error {
	a, err := o.node.callMeta(&route.Query{Kind: route.QueryForgetNode, Name: node})
	if err == nil && a.Err != "" {
		err = fmt.Errorf("cannot forget %s: %s", node, a.Text)
	}
	return err
}

func (o adminOperator) CheckStop(options safety.Options) (safety.Verdict, error) {
	v, err := queryClusterLoop(o.node, func(done func(safety.Verdict, error)) {
		o.node.cluster.CheckStop(options, func(v safety.Verdict) { done(v, nil) })
	})
	if err == nil && v.IsSafe() && !o.node.isReady() { // the client ports open after the cluster loop is ready
		err = errNotReady
	}
	return v, err
}

func (o adminOperator) ListObstacles() []safety.Finding {
	// The query fails only during the node's exit.
	obstacles, _ := queryClusterLoop(o.node, func(done func([]safety.Finding, error)) {
		o.node.cluster.ListObstacles(func(obstacles []safety.Finding) { done(obstacles, nil) })
	})
	return obstacles
}

func (o adminOperator) SearchSessions(q admin.SessionQuery) ([]admin.Session, error) {
	return queryClusterLoop(o.node, func(done func([]admin.Session, error)) { o.node.metaAPI.FindSessions(q, done) })
}

func (o adminOperator) EndSession(session uint64, reason string) error {
	_, err := queryClusterLoop(o.node, func(done func(any, error)) {
		o.node.metaAPI.EndSession(session, reason, func(err error) { done(nil, err) })
	})
	return err
}

// Explain implements admin.Source. It returns the same result as the procedure
// kleeblatt.cluster.explain. It also accepts a prefix or wildcard pattern, which is routed like a
// URI that has nothing in its open places.
func (n *Node) Explain(realm, uri string) ([]byte, error) {
	if len(uri) > wamp.MaxURIBytes || !wamp.ValidURI([]byte(uri), wamp.Wildcard, false) {
		return nil, errors.New("invalid URI: use dot-separated components, such as com.example.greeting")
	}

	a, err := n.callMeta(&route.Query{Kind: route.QueryExplain, Serializer: wamp.JSON, Realm: realm, URI: uri})
	switch {
	case err != nil:
		return nil, err
	case a.Err != "":
		return nil, errors.New("this node does not serve realm " + realm)
	}
	return a.Payload.Raw[1 : len(a.Payload.Raw)-1], nil // without the brackets of the argument list
}

func (n *Node) callMeta(q *route.Query) (route.Response, error) {
	return queryClusterLoop(n, func(done func(route.Response, error)) {
		n.metaAPI.AfterNearPeers(q.Realm, func() {
			n.metaAPI.Call(q, func(a route.Response) { done(a, nil) })
		})
	})
}

// runMetaOnClusterLoop runs start with the meta API on the cluster loop, and waits for its result.
func (n *Node) runMetaOnClusterLoop(start func(*metaapi.Service, func(int, error))) (int, error) {
	return queryClusterLoop(n, func(done func(int, error)) { start(n.metaAPI, done) })
}

// queryClusterLoop runs start on the cluster loop and waits for its result. It must not be called
// on an event loop.
func queryClusterLoop[T any](n *Node, start func(done func(T, error))) (result T, err error) {
	type outcome struct {
		result T
		err    error
	}

	outcomes := make(chan outcome, 1)
	n.clusterExecutor.RunLater(func() { start(func(result T, err error) { outcomes <- outcome{result, err} }) })
	select {
	case o := <-outcomes:
		return o.result, o.err
	case <-n.closed:
		return result, errClosed
	}
}
