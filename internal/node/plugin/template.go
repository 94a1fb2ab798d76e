//go:build !slim

package plugin

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// TemplateLanguages lists the languages that have a template, the default first.
var TemplateLanguages = []string{"rust", "assemblyscript"}

// starterTemplates holds the files from which New creates a starter plugin. The language bindings
// and the Makefile are taken from the example plugins.
//
//go:embed template examples/schema/kb.rs examples/schema/Makefile examples/rules/kb.ts examples/rules/Makefile
var starterTemplates embed.FS

var pluginNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]*$`)

// CreateStarterProject creates a directory with a starter plugin that is named after it, and
// returns the names of the files.
func CreateStarterProject(folder, language string) ([]string, error) {
	name := filepath.Base(filepath.Clean(folder))
	if !pluginNamePattern.MatchString(name) || name == "kb" {
		return nil, fmt.Errorf("%q is not a valid plugin name: use lowercase letters, digits, - and _", name)
	}

	example := "schema"
	extension := ".rs"
	if language == "assemblyscript" {
		example = "rules"
		extension = ".ts"
	}

	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, err
	}

	files := [][2]string{
		{name + extension, "template/plugin" + extension},
		{"story.yaml", "template/story.yaml"},
		{"kb" + extension, "examples/" + example + "/kb" + extension},
		{"Makefile", "examples/" + example + "/Makefile"},
	}
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = f[0]
		if _, err := os.Lstat(filepath.Join(folder, f[0])); !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s already exists: choose another directory", filepath.Join(folder, f[0]))
		}
	}

	for _, f := range files {
		text, err := starterTemplates.ReadFile(f[1])
		if err != nil {
			return nil, err
		}
		if f[0] == "Makefile" {
			text = []byte(strings.ReplaceAll(string(text), example+".", name+"."))
		}
		if err := os.WriteFile(filepath.Join(folder, f[0]), text, 0o644); err != nil {
			return nil, err
		}
	}
	return names, nil
}
