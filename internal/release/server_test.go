package release

import (
	"strings"
	"testing"
)

// TestServerPackages checks the packages of each platform with a stand-in binary. TestInstallation
// in internal/testing/e2e/install installs real ones.
func TestServerPackages(t *testing.T) {
	for _, c := range []struct{ platform, program, tag, os, cpu string }{
		{"linux-amd64", "kleeblatt", "manylinux2014_x86_64.musllinux_1_1_x86_64", "linux", "x64"},
		{"linux-arm64", "kleeblatt", "manylinux2014_aarch64.musllinux_1_1_aarch64", "linux", "arm64"},
		{"linux-arm", "kleeblatt", "manylinux2014_armv7l.musllinux_1_1_armv7l", "linux", "arm"},
		{"darwin-amd64", "kleeblatt", "macosx_12_0_x86_64", "darwin", "x64"},
		{"darwin-arm64", "kleeblatt", "macosx_12_0_arm64", "darwin", "arm64"},
		{"windows-amd64", "kleeblatt.exe", "win_amd64", "win32", "x64"},
		{"windows-arm64", "kleeblatt.exe", "win_arm64", "win32", "arm64"},
	} {
		packages, err := ServerPackages([]byte("program"), c.platform, []byte("terms"), options)
		if err != nil {
			t.Fatal(err)
		}
		wheel := packages[0]
		npm := packages[1]
		got := wheel.Name + filesOf(t, ".zip", wheel.Text) + " " + npm.Name + filesOf(t, npm.Name, npm.Text)
		for _, want := range []string{
			"kleeblatt_server-1.2-py3-none-" + c.tag + ".whl ",
			" kleeblatt_server-1.2.data/scripts/" + c.program + "*=program ",
			"\nRoot-Is-Purelib: false\nTag: py3-none-" + strings.ReplaceAll(c.tag, ".", "\nTag: py3-none-") + "\n",
			".dist-info/licenses/LICENSES=terms ",
			" kleeblatt-server-" + c.os + "-" + c.cpu + ".tgz ",
			" package/" + c.program + "*=program package/LICENSES=terms",
			" package/launcher.cjs*=#!/usr/bin/env node\n", `"bin":{"kleeblatt":"launcher.cjs"}`, `"version":"1.2.0"`,
		} {
			if !strings.Contains(got, want) {
				t.Errorf("%s lacks %q:\n%s", c.platform, want, got)
			}
		}
		if strings.Contains(got, `"scripts"`) || strings.Contains(got, `ependencies"`) {
			t.Errorf("%s: the npm package runs a script or needs the registry:\n%s", c.platform, got)
		}
	}
	if _, err := ServerPackages(nil, "plan9-amd64", nil, options); err == nil {
		t.Error("an unknown platform is accepted")
	}
}
