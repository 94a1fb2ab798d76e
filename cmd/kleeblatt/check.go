package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
)

var checkCommand = &command{
	name:         "check",
	argsSynopsis: "[--show] FILE [OPTION]…",
	summary:      "validate a configuration file",
	help: `
check loads FILE as a node does at startup, including the files that it references, the environment and any
OPTION of serve. It opens no ports and changes nothing. If there are errors, it prints each with its line number
and exits with status 1. For a valid file it prints only warnings and a description of each plugin.
Without FILE, it checks the text in KLEEBLATT_YAML, or the file that KLEEBLATT_CONFIG names.
`,
}

func init() { checkCommand.run = runCheck }

func runCheck(_ context.Context, args []string, io stdio) error {
	fs := checkCommand.newFlagSet(io)
	show := fs.Bool("show", false, "print the effective configuration as YAML, with secrets redacted")

	var own, options []string // the flags of check itself, and the options of serve
	for _, w := range args {
		name, _, _ := strings.Cut(strings.TrimLeft(w, "-"), "=")
		if isFlag(w) && (name == "show" || name == "h" || name == "help") {
			own = append(own, w)
		} else {
			options = append(options, w)
		}
	}
	if _, err := parseFlags(fs, own); err != nil {
		return err
	}

	if len(options) > 0 && !isFlag(options[0]) {
		options = append([]string{"--config"}, options...)
	}

	cfg, settings, err := config.Check(options)
	var problems config.Problems
	switch {
	case errors.As(err, &problems):
		for _, p := range problems {
			io.printErr("%v", p)
		}
		return errAlreadyReported
	case err != nil:
		return err
	case cfg.File == "":
		return usageErrorf("specify the FILE to check")
	}
	for _, w := range cfg.Warnings {
		io.printErr("warning: %s", w)
	}

	plugins, err := node.Check(&cfg)
	for _, p := range plugins {
		io.printErr("%s", p)
	}
	if err != nil {
		text := err.Error()
		// A plugin's error already includes the file and line.
		if !strings.HasPrefix(text, cfg.File+":") && !strings.HasPrefix(text, cfg.IncludedFile+":") {
			text = cfg.File + ": " + text
		}
		io.printErr("%s", text)
		return errAlreadyReported
	}

	warning, err := node.CheckStore(&cfg)
	if warning != "" {
		io.printErr("warning: %s", warning)
	}
	if err != nil {
		return err
	}

	if *show {
		fmt.Fprint(io.stdout, settings)
	}
	return nil
}
