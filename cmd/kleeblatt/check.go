package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kleeblatt/internal/config"
	"kleeblatt/internal/node"
)

var checkCommand = &command{
	name:    "check",
	args:    "[--show] FILE [OPTION]…",
	summary: "validate a configuration file",
	help: `
check loads FILE as a node does at startup, including the files that it references, the environment and any
OPTION of serve. It opens no ports and changes nothing. If there are errors, it prints each with its line number
and exits with status 1. For a valid file it prints only warnings and a description of each plugin.
`,
}

func init() { checkCommand.run = runCheck }

func runCheck(_ context.Context, words []string, io stdio) error {
	fs := checkCommand.flags(io)
	show := fs.Bool("show", false, "print the effective configuration as YAML, with secrets redacted")
	var own, options []string // the others are those of serve
	for _, w := range words {
		name, _, _ := strings.Cut(strings.TrimLeft(w, "-"), "=")
		if isFlag(w) && (name == "show" || name == "h" || name == "help") {
			own = append(own, w)
		} else {
			options = append(options, w)
		}
	}
	if _, err := parse(fs, own); err != nil {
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
			io.say("%v", p)
		}
		return errToldAlready
	case err != nil:
		return err
	case cfg.File == "":
		return usagef("specify the FILE to check")
	}
	for _, w := range cfg.Warnings {
		io.say("warning: %s", w)
	}
	plugins, err := node.Check(&cfg)
	for _, p := range plugins {
		io.say("%s", p)
	}
	if err != nil {
		text := err.Error()
		if !strings.HasPrefix(text, cfg.File+":") { // a plugin's has its line
			text = cfg.File + ": " + text
		}
		io.say("%s", text)
		return errToldAlready
	}
	if *show {
		fmt.Fprint(io.out, settings)
	}
	return nil
}
