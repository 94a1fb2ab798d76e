package reload

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/admin"
)

// certificatePollInterval is how often a node checks for renewed certificates. It loads them when
// two consecutive polls find the same certificates, which takes less than a minute.
const certificatePollInterval = 20 * time.Second

// ReadConfigFunc reads the configuration from its source.
type ReadConfigFunc func() (config.Config, error)

// Config configures a Reloader. All fields except OnReloadBegin are required.
type Config struct {
	Node          *node.Node
	StartupConfig *config.Config // the configuration that the node was started with
	ReadConfig    ReadConfigFunc
	Log           *slog.Logger
	// OnReloadBegin is called when a reload begins. The function that it returns is called when the
	// reload ends.
	OnReloadBegin func() (done func())
}

// Reloader reloads a running node's configuration. If the new configuration is invalid, nothing
// changes. In particular, a configuration that has gone missing never gives clients more access.
type Reloader struct {
	cfg Config

	mu            sync.Mutex // guards the fields below and serializes reloads
	readConfig    ReadConfigFunc
	activeConfig  *config.Config
	lastReloadErr error // the error of the latest requested reload, or nil
	// a configuration with the new certificates that the previous poll found, or nil
	configWithRenewedCerts *config.Config
	failedPollCount        int              // the number of consecutive polls that found unusable certificate files
	lastErrByWarning       map[string]error // for each warning message, the error that was last logged with it
}

// New returns a node's reloader, and registers it for reloads through the admin API.
func New(cfg Config) *Reloader {
	r := &Reloader{cfg: cfg, readConfig: cfg.ReadConfig, activeConfig: cfg.StartupConfig}
	cfg.Node.OnReload(r.reloadForOperator)
	return r
}

// WatchSignalsAndCertificates reloads the configuration on each signal, and polls for renewed
// certificates, until ctx is done.
func (r *Reloader) WatchSignalsAndCertificates(ctx context.Context, signals <-chan os.Signal) {
	ticker := time.NewTicker(certificatePollInterval)
	defer ticker.Stop()
	r.runWatchLoop(ctx, signals, ticker.C)
}

func (r *Reloader) runWatchLoop(ctx context.Context, signals <-chan os.Signal, polls <-chan time.Time) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
			result, err := r.Reload()
			r.writeAuditLog("signal", result, err)
		case <-polls:
			r.renewCertificates()
		}
	}
}

// Reload rereads the configuration and the files that it names, and applies its realms, users,
// roles, certificates and cluster keys. It logs any error that it returns.
func (r *Reloader) Reload() (admin.Reloaded, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reload(r.readConfig)
}

// ReloadFrom is like Reload, but gets the configuration from the given function. If the reload
// succeeds, all later reloads also use that function.
func (r *Reloader) ReloadFrom(read ReadConfigFunc) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	result, err := r.reload(read)
	r.writeAuditLog("program", result, err)
	if err == nil {
		r.readConfig = read
	}
	return err
}

// writeAuditLog logs a reload that was not requested through the admin API. The from parameter
// names its origin: "signal" or "program".
func (r *Reloader) writeAuditLog(from string, result admin.Reloaded, err error) {
	a := admin.AuditEntry{Request: "reload", Origin: from}
	a.SetReloadOutcome(result, err)
	a.Log(r.cfg.Log)
}

func (r *Reloader) reload(read ReadConfigFunc) (result admin.Reloaded, err error) {
	if r.cfg.OnReloadBegin != nil {
		defer r.cfg.OnReloadBegin()()
	}

	previousConfig := *r.activeConfig
	previousConfig.Realms = r.cfg.Node.Realms()
	updated, err := read()
	if err == nil {
		err = r.activeConfig.MayBecome(&updated)
	}
	if err == nil {
		err = r.applyConfig(&updated)
	}

	r.lastReloadErr = err
	if err != nil {
		r.cfg.Log.Error("reload failed: the new configuration is invalid, so the node keeps the previous one",
			"err", err)
		r.cfg.Node.ReloadFailed(err)
		return result, err
	}

	r.cfg.Log.Info("reloaded users, roles, realms, history, jwt, certificates and plugins",
		"users", len(updated.Users), "roles", len(updated.Roles), "realms", len(updated.Realms))

	discarded := historyWarnings(previousConfig.Histories, updated.Histories)
	for _, warning := range discarded {
		r.cfg.Log.Warn(warning)
	}

	running := *r.cfg.StartupConfig
	applied := updated
	running.Realms = r.cfg.Node.Realms()
	applied.Realms = r.cfg.Node.Realms()
	result = admin.Reloaded{
		Changed:     previousConfig.ChangedByReload(&applied),
		NeedRestart: running.ChangedForLater(&updated),
		Warnings:    slices.Concat(updated.Warnings, discarded),
	}

	for _, failure := range r.cfg.Node.KeyFetchFailures() {
		r.cfg.Log.Warn("the configuration was applied, but the keys of a token issuer could not be fetched",
			"why", failure)
	}
	if len(result.NeedRestart) > 0 {
		r.cfg.Log.Warn("other configuration changes require a restart", "keys", result.NeedRestart)
	}
	return result, nil
}

// renewCertificates loads new certificates from the configured files, and changes nothing else. It
// waits until two consecutive polls find the same certificates, because another program may still
// be writing the files.
func (r *Reloader) renewCertificates() {
	const requiredPolls = 2

	r.mu.Lock()
	defer r.mu.Unlock()
	previousRenewal := r.configWithRenewedCerts
	r.configWithRenewedCerts = nil

	updated, err := r.activeConfig.Renewed()
	if err == nil {
		r.failedPollCount = 0
	} else {
		r.failedPollCount++
		if r.failedPollCount >= requiredPolls {
			r.warnOnce("the changed certificate files are unusable, so the node keeps the previous certificates", err)
		}
	}

	switch {
	case updated.SameCertificates(r.activeConfig):
		if err == nil {
			clear(r.lastErrByWarning)
		}
		return
	case previousRenewal == nil || !updated.SameCertificates(previousRenewal):
		r.configWithRenewedCerts = updated
		return
	}

	if err := r.applyConfig(updated); err != nil {
		r.warnOnce("cannot use the renewed certificates", err)
		return
	}

	r.cfg.Log.Info("loaded renewed certificates")
	if r.lastReloadErr != nil {
		// Applying the certificates has cleared the reload_failed alarm, so raise it again: the
		// configuration file is still invalid.
		r.cfg.Node.ReloadFailed(r.lastReloadErr)
	}
}

// warnOnce logs a warning about renewed certificate files, unless the previous warning with this
// message had the same error.
func (r *Reloader) warnOnce(msg string, err error) {
	if before := r.lastErrByWarning[msg]; before != nil && before.Error() == err.Error() {
		return
	}

	if r.lastErrByWarning == nil {
		r.lastErrByWarning = map[string]error{}
	}
	r.lastErrByWarning[msg] = err
	r.cfg.Log.Warn(msg, "err", err)
}

// applyConfig applies a configuration to the node.
func (r *Reloader) applyConfig(updated *config.Config) error {
	if err := r.cfg.Node.Reload(updated); err != nil {
		return err
	}

	r.activeConfig = updated
	for _, o := range updated.Overrides {
		r.cfg.Log.Info(o)
	}
	for _, w := range updated.Warnings {
		r.cfg.Log.Warn(w)
	}
	return nil
}
