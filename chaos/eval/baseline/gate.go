package baseline

import (
	"context"
	"crypto/rand"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// gateName is the authid and role of the gate's session.
const gateName = "gate"

// gate delays each client's login until an entry for it is committed, as the
// 2019 design did on accept. It is a dynamic authenticator for anonymous
// clients that runs in the node's process.
type gate struct {
	procedure string
	realm     string
	role      string // granted to admitted clients
	key       auth.Secret
}

// newGate adds the gate's user and authenticator to cfg.
func newGate(cfg *config.Config) *gate {
	g := &gate{
		procedure: "baseline.gate." + cfg.Name,
		realm:     cfg.Realms[0].Name,
		role:      cfg.Anonymous,
		key:       auth.Secret(rand.Text()),
	}
	cfg.Users = append(cfg.Users, config.User{AuthID: gateName, Role: gateName, Ticket: g.key})
	cfg.Authenticators = append(cfg.Authenticators, config.Authenticator{
		Procedure: g.procedure, Realm: g.realm, Methods: []string{auth.MethodAnonymous}, Roles: []string{g.role},
	})
	cfg.Anonymous = ""
	return g
}

// keep registers the gate's procedure and serves it until ctx ends. Clients can
// log in once that registration is committed.
func (g *gate) keep(ctx context.Context, n *node.Node, r *replicator) {
	for len(n.URLs()) == 0 && task.Pause(ctx, tickEvery) == nil {
	}
	proof := auth.Credentials{Method: auth.MethodTicket, AuthID: gateName, Secret: g.key}
	c, err := client.Dial(ctx, client.Config{URLs: n.URLs(), Realm: g.realm, WaitForRouter: true, Credentials: &proof})
	if err != nil {
		return // ctx has ended
	}
	defer c.Close()
	for {
		_, err := c.Register(ctx, g.procedure, nil,
			func(ctx context.Context, _ *client.Invocation) (client.Payload, error) {
				if !r.connected(ctx) {
					return client.Payload{}, &client.Error{URI: wamp.ErrUnavailable}
				}
				return client.Args(g.role), nil
			})
		if err == nil {
			<-ctx.Done()
		}
		if task.Pause(ctx, tickEvery) != nil {
			return
		}
	}
}

// connected proposes an entry for a new connection, and reports whether it was
// committed in time.
func (r *replicator) connected(ctx context.Context) bool {
	got := make(chan bool, 1)
	r.host.Do(func() {
		if len(r.queue) >= maxQueue {
			got <- false
			return
		}
		// The op removes an element that does not exist, so it changes nothing. The
		// session's own element is proposed after it has joined.
		r.enqueue(waiting{until: time.Now().Add(r.bound), connect: func(ok bool) { got <- ok }})
	})
	select {
	case ok := <-got:
		return ok
	case <-ctx.Done():
		return false
	}
}
