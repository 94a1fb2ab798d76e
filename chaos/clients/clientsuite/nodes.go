package clientsuite

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
)

//go:embed node.yaml
var nodeConfig string

// tokenSecret is the secret for JSON Web Tokens in nodeConfig.
const tokenSecret = "the-tokens-of-the-client-suite-use-this-secret"

// A clusterLauncher starts the clusters of one run. It is safe for concurrent use.
type clusterLauncher struct {
	binary string
	dir    string

	mu       sync.Mutex
	nextPort int
}

// The nodes' ports lie below the ephemeral range, and above the ports at which other commands start
// their search.
const (
	firstPort    = 26000
	portRange    = 4500
	portsPerNode = 8
)

// startCluster returns a cluster whose nodes all reach each other.
func (l *clusterLauncher) startCluster(ctx context.Context, nodes int) (*systems.Cluster, error) {
	return l.startCustomCluster(ctx, nodes, func(*systems.Config) error { return nil })
}

// startCustomCluster is like startCluster, and lets customize change the configuration of each
// attempt.
func (l *clusterLauncher) startCustomCluster(
	ctx context.Context,
	nodes int,
	customize func(*systems.Config) error,
) (cluster *systems.Cluster, err error) {
	// Another process can take a free port before the node has bound it.
	for range 3 {
		cluster, err = l.tryStartCluster(ctx, nodes, customize)
		if !errors.Is(err, systems.ErrNodeExited) {
			break
		}
	}
	return cluster, err
}

func (l *clusterLauncher) tryStartCluster(
	ctx context.Context,
	nodes int,
	customize func(*systems.Config) error,
) (*systems.Cluster, error) {
	dir, err := os.MkdirTemp(l.dir, "cluster")
	if err != nil {
		return nil, err
	}
	cfg := systems.Config{
		Binary: l.binary, Nodes: nodes, Dir: dir, FirstPort: l.reservePorts(nodes), Settings: nodeConfig,
		Await: systems.AwaitMesh,
	}
	if err := customize(&cfg); err != nil {
		return nil, err
	}
	cluster, err := systems.Launch(ctx, cfg)
	if err != nil && !errors.Is(err, systems.ErrMissing) {
		err = fmt.Errorf("cannot start the nodes, whose logs are in %s: %w", dir, err)
	}
	return cluster, err
}

func (l *clusterLauncher) reservePorts(nodes int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.nextPort == 0 {
		l.nextPort = rand.IntN(portRange)
	}
	port := firstPort + l.nextPort%portRange
	l.nextPort += nodes * portsPerNode
	return port
}

// newToken returns a JSON Web Token that the nodes accept. No two tokens are equal.
func newToken(user string, lifetime time.Duration) string {
	claims := fmt.Sprintf(`{"iss":"suite","aud":"suite","sub":%q,"exp":%d,"jti":"%d"}`,
		user, time.Now().Add(lifetime).Unix(), rand.Uint64())
	return certs.Token(tokenSecret, claims)
}
