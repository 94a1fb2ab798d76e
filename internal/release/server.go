package release

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"fmt"
	"strings"
)

const serverSummary = "The kleeblatt WAMP router and its command-line tools, as one static binary"

//go:embed kleeblatt_server/__init__.py
var serverPythonModule []byte

//go:embed launcher.cjs
var npmLauncher []byte

// serverPlatforms maps the result of [Platform] to the names that pip and npm have for it. A static
// binary runs with both glibc and musl, and Go needs macOS 12.
var serverPlatforms = map[string]struct{ wheelTags, npmOS, npmCPU string }{
	"linux-amd64":   {"manylinux2014_x86_64.musllinux_1_1_x86_64", "linux", "x64"},
	"linux-arm64":   {"manylinux2014_aarch64.musllinux_1_1_aarch64", "linux", "arm64"},
	"linux-arm":     {"manylinux2014_armv7l.musllinux_1_1_armv7l", "linux", "arm"},
	"darwin-amd64":  {"macosx_12_0_x86_64", "darwin", "x64"},
	"darwin-arm64":  {"macosx_12_0_arm64", "darwin", "arm64"},
	"windows-amd64": {"win_amd64", "win32", "x64"},
	"windows-arm64": {"win_arm64", "win32", "arm64"},
}

// ServerPackages packs a binary as a wheel and as an npm package. Each installs it as the command
// kleeblatt, and runs no script to do so.
//
// There is no npm package that depends on those of all platforms. npm would look for them in the
// registry, where anyone could publish under their names. A project installs the packages of all
// its platforms instead, and the launcher in each finds the right binary. They do not declare os
// and cpu: npm 10 deletes the command together with a package that it skips, Yarn 4 may link it to
// such a package, and Yarn 1 refuses to add one.
func ServerPackages(binary []byte, platform string, licences []byte, o Options) ([]File, error) {
	names, ok := serverPlatforms[platform]
	if !ok {
		return nil,
			fmt.Errorf("no wheel or npm package for %s: add the platform to internal/release/server.go", platform)
	}
	program := o.Name
	if names.npmOS == "win32" {
		program += ".exe"
	}

	distribution := o.Name + "_server-" + o.Version
	metadata := fmt.Sprintf(
		"Metadata-Version: 2.4\nName: %s-server\nVersion: %s\nSummary: %s\nRequires-Python: >=3.8\n"+
			"License-Expression: %s\nLicense-File: LICENSES\n",
		o.Name,
		o.Version,
		serverSummary,
		serverLicence,
	)
	wheelName, wheel, err := packWheel(distribution, names.wheelTags, o, []File{
		{"kleeblatt_server/__init__.py", 0o644, serverPythonModule},
		{"kleeblatt_server/py.typed", 0o644, nil},
		{distribution + ".data/scripts/" + program, 0o755, binary},
		{distribution + ".dist-info/licenses/LICENSES", 0o644, licences},
		{distribution + ".dist-info/METADATA", 0o644, []byte(metadata)},
	})
	if err != nil {
		return nil, err
	}

	npmName := fmt.Sprintf("%s-server-%s-%s", o.Name, names.npmOS, names.npmCPU)
	npmVersion := o.Version
	if strings.Count(npmVersion, ".") == 1 {
		npmVersion += ".0"
	}
	manifest := mustMarshalJSON(map[string]any{
		"name": npmName, "version": npmVersion, "description": serverSummary, "license": serverLicence,
		"bin":             map[string]string{o.Name: "launcher.cjs"},
		"preferUnplugged": true, // Yarn cannot run a binary inside its zip files
	})
	var npm bytes.Buffer
	err = packTarAtLevel(&npm, "package/", []File{
		{"package.json", 0o644, manifest}, {"launcher.cjs", 0o755, npmLauncher}, {program, 0o755, binary},
		{"LICENSES", 0o644, licences},
	}, o.Time, gzip.DefaultCompression)
	return []File{{wheelName, 0o644, wheel}, {npmName + ".tgz", 0o644, npm.Bytes()}}, err
}
