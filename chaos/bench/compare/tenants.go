package compare

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kleeblatt/internal/testing/procfs"
)

// tenantStart starts a node whose users each belong to a realm of a template, ten to a realm. It
// returns the node's peak memory in bytes, and the time until it was ready.
func (t *trial) tenantStart(ctx context.Context, users int) (peak float64, took time.Duration, err error) {
	var config strings.Builder
	config.WriteString("anonymous: guest\nunlisted_roles: allow\nrealm: [realm1, \"t.*\"]\n")
	if users > 0 {
		config.WriteString("users:\n")
	}
	for i := range users {
		fmt.Fprintf(&config, "  - {authid: u%d, role: r, realms: [t.r%d], ticket: secret-%d-0123456789}\n", i, i/10, i)
	}
	began := time.Now()
	c, err := t.launch(ctx,
		setup{flags: []string{"--config", "{dir}/node.yaml"}, files: map[string]string{"node.yaml": config.String()}})
	if err != nil {
		return 0, 0, err
	}
	took = time.Since(began)
	peak, err = c.process(0).memory(procfs.PeakMemory)
	c.Kill()
	return peak, took, err
}

// manyTenants measures the peak memory in MB and the startup time with 10,000 users.
func (t *trial) manyTenants(ctx context.Context) ([]float64, error) {
	peak, took, err := t.tenantStart(ctx, t.scaled(10_000))
	return []float64{peak / 1e6, took.Seconds()}, err
}
