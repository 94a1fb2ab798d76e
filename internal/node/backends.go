//go:build !slim

package node

import (
	"log/slog"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/web/backend"
	"kleeblatt/internal/worker"
)

// httpBackends connects the workers to the URLs in the setting http_procedures.
type httpBackends struct{ client backend.Client }

// configure puts the entries of cfg in force, and adds them to the configurations of their realms
// and templates.
func (b *httpBackends) configure(
	cfg *config.Config,
	queueBytes int,
	log *slog.Logger,
	realms []route.RealmConfig,
	templates []route.RealmTemplate,
) {
	var entries []backend.Entry
	addTo := func(realm *route.RealmConfig) {
		var procedures []*route.HTTPProcedure
		for _, x := range cfg.HTTPProceduresOf(realm.Name) {
			entry := backendEntryOf(cfg, &x)
			if queueBytes > 0 {
				entry.QueueBytes = max(queueBytes, cfg.Limits.MessageBytes)
			}
			entries = append(entries, entry)
			procedures = append(procedures, &route.HTTPProcedure{
				HTTPProcedureKey: entry.Key,
				DiscloseCaller:   x.DiscloseCaller,
				Describe:         func() string { return b.client.Describe(entry.Key) },
			})
		}
		realm.HTTPProcedures = procedures
	}

	for i := range realms {
		addTo(&realms[i])
	}
	for i := range templates {
		addTo(&templates[i].RealmConfig)
	}
	b.client.Configure(entries, log)
}

func backendEntryOf(cfg *config.Config, x *config.HTTPProcedure) backend.Entry {
	entry := backend.Entry{
		Key:              route.HTTPProcedureKey{Realm: x.Realm, Procedure: x.Procedure, Match: x.Match},
		URL:              x.URL,
		Headers:          map[string]string{},
		CACerts:          x.CACerts,
		AllowHTTP:        x.AllowHTTP,
		Timeout:          x.Timeout,
		Concurrency:      x.Concurrency,
		QueueLength:      x.QueueLength,
		MaxResponseBytes: x.MaxResponseBytes,
		ServesAuthorizer: cfg.ServesAuthorizer(x),
		IsPaced:          x.IsPaced,
	}

	for _, key := range x.SigningKeys {
		entry.SigningKeys = append(entry.SigningKeys, []byte(key))
	}
	for name, value := range x.Headers {
		entry.Headers[name] = string(value)
	}
	return entry
}

// execEffect executes an FxStartHTTPCall or FxCancelHTTPCall of the executor's worker.
func (b *httpBackends) execEffect(h *executor, e *session.Effect) {
	call := h.worker.HTTPCallOf(e)
	if e.Kind == session.FxCancelHTTPCall {
		b.client.Cancel(call)
		return
	}
	token := e.Token
	b.client.Start(call, func() { h.postInput(worker.Input{Kind: worker.InHTTPResponse, Token: token}) })
}

func (b *httpBackends) failures() map[string]string {
	causeByURL := map[string]string{}
	for _, f := range b.client.Failures() {
		causeByURL[f.URL] = f.Cause
	}
	return causeByURL
}

// checkBackendSupport returns an error if this build cannot serve the entries of a configuration.
func checkBackendSupport(*config.Config) error { return nil }

func (b *httpBackends) close() { b.client.Close() }
