//go:build !slim

package main

import (
	"context"
	"log/slog"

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
which is private to its user, or with the ticket in --local-ticket-file.
`,
}

func init() { sidecarCommand.run = runSidecar }

func runSidecar(ctx context.Context, args []string, io stdio) error {
	cfg, err := sidecarConfig(args, io)
	if err != nil {
		return err
	}

	log, endLog := newLogger(config.Config{LogFormat: config.LogFormatAuto, LogLevel: slog.LevelInfo}, io.stderr)
	defer endLog()
	cfg.Log = log

	s, err := sidecar.Start(cfg)
	if err != nil {
		return err
	}

	log.Info("the sidecar is listening", "url", s.URL())
	notifySystemd("READY=1")
	<-ctx.Done()
	return s.Close()
}

func sidecarConfig(args []string, io stdio) (cfg sidecar.Config, err error) {
	fs := sidecarCommand.newFlagSet(io)
	fs.StringVar(&cfg.Listen, "listen", defaultSidecarURL,
		"`URL` for the programs: ws or rs (RawSocket) with a loopback address, or unix")
	ticketFile := fs.String("local-ticket-file", "",
		"`FILE` with the ticket that programs need to use the sidecar's credentials")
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

	if *ticketFile != "" {
		ticket, err := config.ReadSecret(*ticketFile)
		if err != nil {
			return cfg, err
		}
		if ticket == "" {
			return cfg, usageErrorf("--local-ticket-file %s is empty", *ticketFile)
		}
		cfg.LocalTicket = auth.Secret(ticket)
	}

	if err := cfg.Check(); err != nil {
		return cfg, usageErrorf("%v", err)
	}
	return cfg, nil
}
