//go:build !slim

package main

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client/sidecar"
	"kleeblatt/internal/node/config"
)

const defaultSidecarURL = "ws://127.0.0.1:8070/ws"

var sidecarCommand = &command{
	name:         "sidecar",
	argsSynopsis: "[--listen URL] URL…",
	summary:      "keep the sessions of local WAMP programs open when a node is lost",
	help: `
Each URL is that of a node. A program on this machine connects to the sidecar instead of a node. The sidecar
holds its session, and moves to another node when one drains or fails. The program then misses no event and
keeps its registrations, or its session ends with a reason.

The sidecar repeats the program's anonymous or ticket login at each node. For another method, give the sidecar
the credentials with --authid, --authmethod and --secret-file. It then admits programs only on a Unix socket,
which is private to its user, or with the ticket in --local-ticket-file. It reads both files again for each
login.
`,
}

func init() { sidecarCommand.run = runSidecar }

func runSidecar(ctx context.Context, args []string, io stdio) error {
	log, endLog := newLogger(config.Config{LogFormat: config.LogFormatAuto, LogLevel: slog.LevelInfo}, io.stderr)
	defer endLog()

	cfg, err := sidecarConfig(args, io, log)
	if err != nil {
		return err
	}

	setDefaultMemoryLimit(os.DirFS("/"), log)
	cfg.MemoryLimit = debug.SetMemoryLimit(-1)
	leaveMemoryHeadroom()

	s, err := sidecar.Start(cfg)
	if err != nil {
		return err
	}

	log.Info("the sidecar is listening", "url", s.URL())
	notifySystemd("READY=1")
	<-ctx.Done()
	return s.Close()
}

func sidecarConfig(args []string, io stdio, log *slog.Logger) (cfg sidecar.Config, err error) {
	cfg.Log = log
	fs := sidecarCommand.newFlagSet(io)
	fs.StringVar(&cfg.Listen, "listen", defaultSidecarURL,
		"`URL` for the programs: ws or rs (RawSocket) with a loopback address, or unix")
	ticketFile := fs.String("local-ticket-file", "",
		"`FILE` with the ticket that programs need to use the sidecar's credentials")
	fs.StringVar(&cfg.Agent, "agent", "",
		"`NAME` under which the nodes show the programs' sessions\n(default: the agent that each program sends)")
	var dial dialFlags
	dial.addLoginFlags(fs)
	dial.addSilenceFlag(fs)

	dial.urls, err = parseFlags(fs, args)
	switch {
	case err != nil:
		return cfg, err
	case len(dial.urls) == 0:
		return cfg, usageErrorf("specify the URL of each node")
	case dial.silenceTimeout <= 0:
		return cfg, usageErrorf("--silence-timeout must be positive, such as 30s")
	}

	cfg.Client, err = dial.clientConfig()
	if err != nil {
		return cfg, err
	}
	if dial.secretFile != "" && cfg.Client.Credentials == nil {
		return cfg, usageErrorf("--secret-file requires --authid")
	}

	if first := cfg.Client.Credentials; dial.secretFile != "" {
		file := &secretFile{path: dial.secretFile, log: log, latest: first.Secret}
		cfg.Client.GetCredentials = func(context.Context) (*auth.Credentials, error) {
			return &auth.Credentials{Method: first.Method, AuthID: first.AuthID, Secret: file.read()}, nil
		}
	}

	if *ticketFile != "" {
		ticket, err := config.ReadSecret(*ticketFile)
		if err != nil {
			return cfg, err
		}
		cfg.LocalTicket = (&secretFile{path: *ticketFile, log: log, latest: auth.Secret(ticket)}).read
	}

	if err := cfg.Check(); err != nil {
		return cfg, usageErrorf("%v", err)
	}
	return cfg, nil
}

// secretFile is a file whose secret another process may replace at any time.
type secretFile struct {
	path string
	log  *slog.Logger

	mu        sync.Mutex
	latest    auth.Secret
	isFailing bool
}

// read returns the file's secret, or the previous one while the file is missing or empty.
func (f *secretFile) read() auth.Secret {
	f.mu.Lock()
	defer f.mu.Unlock()

	if info, err := os.Stat(f.path); err == nil && !info.Mode().IsRegular() { // a pipe can be read only once
		return f.latest
	}

	secret, err := config.ReadSecret(f.path)
	if err == nil {
		f.latest = auth.Secret(secret)
	} else if !f.isFailing {
		f.log.Warn("cannot read a secret again, so the previous one stays in use", "error", err)
	}
	f.isFailing = err != nil
	return f.latest
}
