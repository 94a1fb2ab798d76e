//go:build !slim

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kleeblatt/internal/node/plugin"
)

var pluginCommand = &command{
	name:         "plugin",
	argsSynopsis: "test FILE STORY… | new [--language LANGUAGE] DIR",
	summary:      "create and test plugins",
	help: `
plugin test runs the plugin in FILE against each STORY, a YAML file of test messages and expected verdicts. No node
is needed. It prints the plugin's log output and every message whose verdict differs from the expected one.

plugin new creates the directory DIR with a starter plugin, a test file and build instructions.
`,
}

func init() { pluginCommand.run = runPlugin }

func runPlugin(_ context.Context, args []string, io stdio) error {
	fs := pluginCommand.newFlagSet(io)
	language := fs.String("language", plugin.TemplateLanguages[0],
		"`LANGUAGE` of a new plugin: "+strings.Join(plugin.TemplateLanguages, " or "))
	args, err := parseFlags(fs, args)
	switch {
	case err != nil:
		return err
	case len(args) >= 3 && args[0] == "test":
		return testPlugin(args[1], args[2:], io)
	case len(args) == 2 && args[0] == "new":
		return createPluginProject(args[1], *language, io)
	}
	return usageErrorf("specify test FILE STORY… or new DIR")
}

func testPlugin(path string, testFiles []string, io stdio) error {
	module, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	name := strings.TrimSuffix(filepath.Base(path), ".wasm")
	failed := false
	for _, s := range testFiles {
		text, err := os.ReadFile(s)
		if err != nil {
			return err
		}

		report, err := plugin.RunTestFile(name, module, text, func(line int, text string) {
			io.printErr("%s:%d: log: %s", s, line, text)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}

		for _, f := range report.Mismatches {
			fmt.Fprintf(io.stdout, "%s:%d: %s\n  expected: %s\n  got:      %s\n",
				s, f.Line, f.Subject, f.Expected, f.Got)
		}
		fmt.Fprintf(io.stdout, "%s: %d messages, %d failed; the most expensive took %d of %d steps\n",
			s, report.MessageCount, len(report.Mismatches), report.PeakMessageSteps, report.MessageStepLimit)
		failed = failed || len(report.Mismatches) > 0
	}

	if failed {
		return errAlreadyReported
	}
	return nil
}

func createPluginProject(folder, language string, io stdio) error {
	if !slices.Contains(plugin.TemplateLanguages, language) {
		return usageErrorf("--language %s is not one of %s", language, strings.Join(plugin.TemplateLanguages, ", "))
	}

	files, err := plugin.CreateStarterProject(folder, language)
	if err != nil {
		return err
	}

	module := strings.TrimSuffix(files[0], filepath.Ext(files[0])) + ".wasm"
	fmt.Fprintf(io.stdout, `Created %s with %s.

Build and test the plugin:
  cd %[1]s && make

To use it, add this to the node's configuration:
  plugins:
    - file: %[3]s
      settings: {longest: 500}
`, folder, strings.Join(files, ", "), filepath.Join(folder, module))
	return nil
}
