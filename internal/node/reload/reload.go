package reload

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"kleeblatt/internal/admin"
	"kleeblatt/internal/config"
	"kleeblatt/internal/node"
)

// lookAtFilesEvery is how often a node looks for renewed certificates. It takes them when two looks have
// found the same: within a minute.
const lookAtFilesEvery = 20 * time.Second

// Read reads a configuration from where it comes.
type Read func() (config.Config, error)

// Config says whose configuration is reloaded, and how. All but Around is needed.
type Config struct {
	Node    *node.Node
	Started *config.Config // the one with which the node was started
	Read    Read
	Log     *slog.Logger
	// Around is called when a reload begins, and what it returns when that is over.
	Around func() (done func())
}

// Reloader gives a running node its configuration anew. What is not right changes nothing, and what is
// missing opens nothing.
type Reloader struct {
	cfg Config

	mu      sync.Mutex // guards what is below: one configuration at a time
	read    Read
	inForce *config.Config
	failed  error            // why the last one that was asked for is not in force
	found   *config.Config   // what the last look at the files has found, nil if that is nothing new
	wrong   int              // looks in a row that found what cannot be used
	told    map[string]error // what is wrong with renewed files, as the log was last told
}

// New returns a node's reloader. The node's operators use it from now on, too.
func New(cfg Config) *Reloader {
	r := &Reloader{cfg: cfg, read: cfg.Read, inForce: cfg.Started}
	cfg.Node.OnReload(r.reloadForOperator)
	return r
}

// Follow takes the configuration anew at each signal, and renewed certificates by itself, until ctx is done.
func (r *Reloader) Follow(ctx context.Context, again <-chan os.Signal) {
	looks := time.NewTicker(lookAtFilesEvery)
	defer looks.Stop()
	r.follow(ctx, again, looks.C)
}

func (r *Reloader) follow(ctx context.Context, again <-chan os.Signal, looks <-chan time.Time) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-again:
			result, err := r.Reload()
			r.audit("signal", result, err)
		case <-looks:
			r.renew()
		}
	}
}

// Reload takes realms, users, roles, certificates and cluster keys from where the configuration comes from, and from
// the files that it names. The error has been logged.
func (r *Reloader) Reload() (admin.Reloaded, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reload(r.read)
}

// ReloadFrom is Reload from elsewhere. Later ones read there, too, unless this one fails.
func (r *Reloader) ReloadFrom(read Read) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	result, err := r.reload(read)
	r.audit("program", result, err)
	if err == nil {
		r.read = read
	}
	return err
}

// audit logs a reload that was not requested through the admin API.
func (r *Reloader) audit(from string, result admin.Reloaded, err error) {
	a := admin.Action{Request: "reload", From: from}
	a.SetReload(result, err)
	a.Log(r.cfg.Log)
}

func (r *Reloader) reload(read Read) (result admin.Reloaded, err error) {
	if r.cfg.Around != nil {
		defer r.cfg.Around()()
	}
	before := *r.inForce
	before.Realms = r.cfg.Node.Realms()
	now, err := read()
	if err == nil {
		err = r.inForce.MayBecome(&now)
	}
	if err == nil {
		err = r.take(&now)
	}
	if r.failed = err; err != nil {
		r.cfg.Log.Error("reload failed: the new configuration is invalid, so the node keeps the previous one", "err", err)
		r.cfg.Node.ReloadFailed(err)
		return result, err
	}
	r.cfg.Log.Info("reloaded users, roles, realms, history, jwt, certificates and plugins",
		"users", len(now.Users), "roles", len(now.Roles), "realms", len(now.Realms))
	running, applied := *r.cfg.Started, now
	running.Realms, applied.Realms = r.cfg.Node.Realms(), r.cfg.Node.Realms()
	result = admin.Reloaded{Changed: before.ChangedByReload(&applied), NeedRestart: running.ChangedForLater(&now), Warnings: now.Warnings}
	for _, failure := range r.cfg.Node.KeyFetchFailures() {
		r.cfg.Log.Warn("the configuration was applied, but the keys of a token issuer could not be fetched", "why", failure)
	}
	if len(result.NeedRestart) > 0 {
		r.cfg.Log.Warn("other configuration changes require a restart", "keys", result.NeedRestart)
	}
	return result, nil
}

// renew takes new certificates from the files that are in force, and nothing else. It waits until two looks
// have found the same, because a program may still be writing them.
func (r *Reloader) renew() {
	const looks = 2
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.found
	r.found = nil
	now, err := r.inForce.Renewed()
	if err == nil {
		r.wrong = 0
	} else if r.wrong++; r.wrong >= looks {
		r.complain("the changed certificate files are unusable, so the node keeps the previous certificates", err)
	}
	switch {
	case now.SameCertificates(r.inForce):
		if err == nil {
			clear(r.told)
		}
		return
	case before == nil || !now.SameCertificates(before):
		r.found = now
		return
	}
	if err := r.take(now); err != nil {
		r.complain("cannot use the renewed certificates", err)
		return
	}
	r.cfg.Log.Info("loaded renewed certificates")
	if r.failed != nil {
		r.cfg.Node.ReloadFailed(r.failed) // the file still has its mistake
	}
}

// complain tells the log what is wrong with renewed files: once, and again when it is something else.
func (r *Reloader) complain(what string, err error) {
	if before := r.told[what]; before != nil && before.Error() == err.Error() {
		return
	}
	if r.told == nil {
		r.told = map[string]error{}
	}
	r.told[what] = err
	r.cfg.Log.Warn(what, "err", err)
}

// take puts a configuration in force.
func (r *Reloader) take(now *config.Config) error {
	if err := r.cfg.Node.Reload(now); err != nil {
		return err
	}
	r.inForce = now
	for _, w := range now.Warnings {
		r.cfg.Log.Warn(w)
	}
	return nil
}
