package netlab

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/internal/child"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/wamp"
)

const (
	clientPort = 8080
	gossipPort = 7946
	linkPort   = 7947
	adminPort  = 9090
	// adminTimeout bounds a request to the admin port, because a stopped process
	// never responds.
	adminTimeout = 2 * time.Second
)

// process is one node. It keeps its addresses and data directory across
// restarts.
type process struct {
	node  int
	name  string
	words []string
	log   *os.File
	life  *child.Process // nil before the first start
	// deaths counts how often the test has killed the node. A session that ends
	// without a kill is a violation.
	deaths atomic.Int64
	web    *http.Client
}

func newProcess(node, nodes int, bin, dir, key string) (*process, error) {
	p := &process{node: node, name: nodeName(node), web: &http.Client{Timeout: adminTimeout}}
	at := func(port int) string { return fmt.Sprintf("%s:%d", host(node), port) }
	p.words = []string{
		bin, "serve", "--insecure", "--name", p.name, "--data", filepath.Join(dir, p.name), "--cluster-key-file", key,
		"--listen", fmt.Sprintf("ws://%s/ws", at(clientPort)), "--gossip", at(gossipPort), "--link", at(linkPort), "--admin", at(adminPort),
		"--workers", "3", "--lane-connections", "always", // faults must also hit links with several connections
	}
	for i := range nodes {
		p.words = append(p.words, "--join", fmt.Sprintf("%s:%d", host(i), gossipPort))
	}
	var err error
	p.log, err = os.Create(filepath.Join(dir, p.name+".log"))
	return p, err
}

// url returns the node's client URL. Transport and serializer vary by node, so
// that a run covers all of them.
func (p *process) url() string {
	scheme, path := "ws", "/ws"
	if p.node%2 == 1 {
		scheme, path = "rs", ""
	}
	return fmt.Sprintf("%s://%s:%d%s", scheme, host(p.node), clientPort, path)
}

func (p *process) serializer() wamp.Serializer {
	return []wamp.Serializer{wamp.MsgPack, wamp.JSON, wamp.CBOR}[p.node%3]
}

func (p *process) start(network *Network) (err error) {
	p.life, err = child.Start(network, p.node, child.Command(p.words, p.log), nil)
	if err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return nil
}

// kill sends SIGKILL and waits for the process to exit.
func (p *process) kill() error {
	p.deaths.Add(1)
	err := p.life.Stop(os.Kill)
	<-p.life.Exited()
	return err
}

func (p *process) get(ctx context.Context, path string) ([]byte, error) {
	return scrape.Get(ctx, p.web, fmt.Sprintf("http://%s:%d%s", host(p.node), adminPort, path), "")
}

func (p *process) counts(ctx context.Context) (Counts, error) {
	text, err := p.get(ctx, "/metrics")
	return parseMetrics(string(text)), err
}
