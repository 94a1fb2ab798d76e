//go:build slim

package node

import (
	"errors"
	"log/slog"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// httpBackends is empty in a slim build, which rejects configurations with http_procedures.
type httpBackends struct{}

func (*httpBackends) configure(*config.Config, int, *slog.Logger, []route.RealmConfig, []route.RealmTemplate) {
}

func (*httpBackends) execEffect(*executor, *session.Effect) {}

func (*httpBackends) failures() map[string]string { return nil }

func checkBackendSupport(c *config.Config) error {
	if c.HasHTTPProcedures() {
		return errors.New("the slim build cannot call HTTP backends: remove http_procedures, or use the full build")
	}
	return nil
}

func (*httpBackends) close() {}
