package release

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// serverLicence is the SPDX expression for the binary, which includes its linked modules.
// deb/nfpm.yaml repeats it.
const serverLicence = "MIT AND Apache-2.0 AND BSD-3-Clause AND MPL-2.0"

const licencesHeader = `The program consists of the parts below. Each has its own licence.
"go mod download PATH@VERSION" gets the source of a part.
`

// licenceFilePattern matches the names of the files that must be distributed with a module's code.
var licenceFilePattern = regexp.MustCompile(`(?i)^(licen[cs]e|copying|copyright|notice|patents)`)

// Modules returns the paths of the modules that are linked into a binary, starting with the main
// module.
func Modules(binary []byte) ([]string, error) {
	info, err := buildinfo.Read(bytes.NewReader(binary))
	if err != nil {
		return nil, err
	}
	modules := []string{info.Main.Path}
	for _, m := range info.Deps {
		modules = append(modules, m.Path)
	}
	return modules, nil
}

// Licences returns the licence texts of the modules and of the Go standard library. It runs go to
// locate them, so the working directory must be inside the main module.
func Licences(modules []string) ([]byte, error) {
	args := append([]string{"list", "-m", "-f", "{{.Path}}{{with .Version}}@{{.}}{{end}}\t{{.Dir}}"}, modules...)
	folders, err := commandOutput("go", args...)
	if err != nil {
		return nil, err
	}
	goRoot, err := commandOutput("go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	text := bytes.NewBufferString(licencesHeader)
	for _, line := range append(strings.Split(folders, "\n"), "the library of Go\t"+goRoot) {
		name, folder, _ := strings.Cut(line, "\t")
		if err := appendLicences(text, name, folder); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

func appendLicences(text *bytes.Buffer, name, folder string) error {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	found := false
	for _, e := range entries {
		if !e.Type().IsRegular() || !licenceFilePattern.MatchString(e.Name()) {
			continue
		}
		b, err := os.ReadFile(filepath.Join(folder, e.Name()))
		if err != nil {
			return err
		}
		fmt.Fprintf(text, "\n======== %s: %s\n\n%s\n", name, e.Name(), bytes.TrimSpace(b))
		found = true
	}
	if !found {
		return fmt.Errorf("%s has no licence in %s: find out on what terms it may be passed on", name, folder)
	}
	return nil
}

func commandOutput(program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, args[0], err)
	}
	return strings.TrimSpace(string(out)), nil
}
