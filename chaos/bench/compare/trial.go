package compare

import (
	"cmp"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
)

// errLoadFailed ends a trial whose load has failed. The load's own result has the reason.
var errLoadFailed = errors.New("a load failed")

// trial is one round of an experiment. It owns the nodes that the round starts. Clients end with
// the round's context.
type trial struct {
	*run
	what     string
	round    int
	output   string // of a benchmark that is a program of its own
	clusters []*systems.Cluster
}

// own makes cleanUp stop a cluster.
func (t *trial) own(c *systems.Cluster) { t.clusters = append(t.clusters, c) }

// cleanUp stops the nodes without waiting for them to drain.
func (t *trial) cleanUp() {
	for _, c := range t.clusters {
		c.Kill()
		c.Stop()
	}
}

// setup describes the nodes of a trial. The zero value is one node with one worker.
type setup struct {
	name           string
	nodes, workers int
	linkTLS        bool
	clientTLS      func() (cert, key string) // if set, nodes also listen at secure, with this certificate
	flags          []string
	files          map[string]string
	apart          bool // the nodes do not join each other
}

// launch starts nodes without a rate limit or pings, and waits until they are ready. Their links
// use TCP. They share all CPUs but the generator's, and each has one thread for each worker.
func (t *trial) launch(ctx context.Context, u setup) (startedProgram, error) {
	nodes := cmp.Or(u.nodes, 1)
	workers := cmp.Or(u.workers, 1)
	system := "single"
	if nodes > 1 {
		system = "kleeblatt"
	}
	s, err := systems.Load(system)
	if err != nil {
		return startedProgram{}, err
	}
	s.Name = cmp.Or(u.name, "kleeblatt")
	s.Files = map[string]string{}
	s.Command = slices.Concat(s.Command, []string{"--limit-rate", "0", "--limit-ping", "0", "--same-host", "tcp"},
		u.flags)
	if u.workers > 0 {
		s.Command = append(s.Command, "--workers", fmt.Sprint(u.workers))
	}
	if u.clientTLS != nil {
		cert, key := u.clientTLS()
		s.Command = append(s.Command, "--listen", secure)
		addCertificate(s, "--cert", cert, "--key", key)
	}
	if u.linkTLS {
		addLinkCertificates(s, nodes)
	}
	maps.Copy(s.Files, u.files)
	await := scenario.Complete
	if nodes > startNodes {
		await = scenario.Settled
	}
	if u.apart || nodes == 1 {
		s.Join = nil
		await = scenario.Settled
	}
	c, err := t.startIn(ctx, t.network(allotment{cpus: min(workers, runtime.NumCPU()-1), threads: workers}), s, nodes,
		await)
	t.own(c)
	return startedProgram{c, &program{}}, err
}

// addLinkCertificates makes the links of a system use mutual TLS.
func addLinkCertificates(s *systems.System, nodes int) {
	ca := certs.New(x509.Certificate{
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		Subject:               pkix.Name{CommonName: "links"},
	}, nil)
	s.Files["ca.pem"], _ = ca.PEM()
	for i := range nodes {
		name := fmt.Sprint("n", i)
		s.Files[name+".pem"], s.Files[name+".key"] = certs.New(
			x509.Certificate{DNSNames: []string{name}, Subject: pkix.Name{CommonName: name}}, ca).PEM()
	}
	s.Command = append(s.Command,
		"--link-ca", "{dir}/ca.pem", "--link-cert", "{dir}/n{i}.pem", "--link-key", "{dir}/n{i}.key")
}

// throughput runs a load and returns its messages per CPU second of the router. It fails unless
// every message arrived exactly once and in order.
func (t *trial) throughput(ctx context.Context, c startedProgram, l load) (float64, error) {
	result, err := t.measure(ctx, t.round, &row{what: t.what, load: l, across: true}, c)
	switch {
	case err != nil:
		return 0, err
	case result.Error != "":
		return 0, errLoadFailed
	}
	return perSecond(result.Report), nil
}

// relative runs a load against two programs, and returns the throughput of the first relative to
// the second.
func (t *trial) relative(ctx context.Context, a, b startedProgram, l load) ([]float64, error) {
	first, err := t.throughput(ctx, a, l)
	if err != nil {
		return nil, err
	}
	second, err := t.throughput(ctx, b, l)
	return []float64{first / second}, err
}
