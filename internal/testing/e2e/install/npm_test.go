//go:build linux

package install

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node"
	packaging "kleeblatt/internal/release"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// writeServerPackages writes the wheels and npm packages of some platforms, all with the same
// program.
func writeServerPackages(t *testing.T, dir, program string, platforms ...string) {
	t.Helper()
	for _, platform := range platforms {
		files, err := packaging.ServerPackages([]byte(program), platform, nil,
			packaging.Options{Name: "kleeblatt", Version: node.Version, Time: time.Now()})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			testutil.WriteFile(t, filepath.Join(dir, f.Name), string(f.Text))
		}
	}
}

// TestClientsLauncher runs the launcher of another platform's npm package, with and without
// process.execve.
func TestClientsLauncher(t *testing.T) {
	t.Parallel()
	if os.Getenv("KLEEBLATT_NODE") == "" {
		t.Skip("set KLEEBLATT_NODE")
	}
	const program = `#!/bin/sh
read -r line
trap 'kill $!; echo "$line|$1|$2"; exit 7' TERM
sleep 60 >/dev/null 2>&1 &
echo >started
wait`
	const unpack = `for f in *.tgz; do mkdir -p node_modules/${f%.tgz}; tar -xzf $f --strip-components=1 -C node_modules/${f%.tgz}; done`
	const launcher = `"$KLEEBLATT_NODE" -r ./preload.cjs node_modules/kleeblatt-server-darwin-arm64/launcher.cjs`
	for _, preload := range []string{"", "delete process.execve"} {
		dir := t.TempDir()
		testutil.WriteFile(t, dir+"/preload.cjs", preload)
		writeServerPackages(t, dir, "stand-in", "darwin-arm64")
		if got := e2e.Shell(t, dir, unpack+"\n! "+launcher+" 2>&1"); !strings.Contains(got,
			"not installed: add kleeblatt-server-linux-") {
			t.Errorf("without the package of this platform, the launcher prints %q", got)
		}
		writeServerPackages(t, dir, program, "linux-"+runtime.GOARCH)
		got := e2e.Shell(t, dir, unpack+"\nmkfifo started\necho input | "+launcher+" 'a b' --version 2>&1 &\n"+
			"timeout 60 cat started\nkill $!\nwait $! || echo status $?")
		if want := "input|a b|--version\nstatus 7"; got != want {
			t.Errorf("with the preload %q: got %q, want %q", preload, got, want)
		}
	}
}

// TestPackageManagers installs the npm packages offline with each package manager: first one server
// package alone, and then the client with those of several platforms. The second project is
// installed again from its lock file.
func TestPackageManagers(t *testing.T) {
	if os.Getenv("KLEEBLATT_INSTALLERS") == "" {
		t.Skip("run .ci/platforms installers, which sets KLEEBLATT_INSTALLERS")
	}
	n := e2e.StartCluster(t, 1).Nodes[0]
	_, client, err := (&e2e.Node{Admin: n.Client}).Get("/kleeblatt.tgz")
	if err != nil {
		t.Fatal(err)
	}
	release := t.TempDir()
	writeServerPackages(t, release, "stand-in", "darwin-arm64", "linux-arm", "windows-amd64")
	writeServerPackages(t, release, e2e.ReadFile(t, n.Cmd.Path), "linux-amd64")
	testutil.WriteFile(t, release+"/kleeblatt.tgz", string(client))

	for _, m := range []struct{ name, program, add, reinstall, exec string }{
		{"npm 10", "node $M/npm10/bin/npm-cli.js", "install --save-optional", "ci", "exec --no --"},
		{"npm 11", "node $M/npm11/bin/npm-cli.js", "install --save-optional", "ci", "exec --no --"},
		{"pnpm 10", "node $M/pnpm10/bin/pnpm.cjs", "add --offline", "install --offline --frozen-lockfile", "exec"},
		{"pnpm 12", "$M/@pnpm/exe.linux-x64/pnpm", "add --offline", "install --offline --frozen-lockfile", "exec"},
		{
			"Yarn 1", "node $M/yarn1/bin/yarn.js --offline --cache-folder $HOME/yarn", "add",
			"install --frozen-lockfile", "run",
		},
		{"Yarn 4", "node $M/yarn4/bin/yarn.js", "add", "install --immutable", "run"},
		{"Bun", "$M/@oven/bun-linux-x64/bin/bun", "add", "install --frozen-lockfile", "run"},
	} {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			run := func(script string, want ...string) {
				dir := t.TempDir()
				testutil.WriteFile(t, dir+"/package.json",
					`{"scripts": {"test": "node --test-reporter=tap app.test.mjs"}}`)
				testutil.WriteFile(t, dir+"/app.test.mjs",
					e2e.GuideBlocks(t, "build/testing-applications.md", "", "js")[0])
				out := e2e.Shell(t, dir, "cp -R "+release+" release\npm() { "+m.program+` "$@"; }`+"\n"+script+"\npm "+
					m.exec+" kleeblatt version",
					"M="+os.Getenv("KLEEBLATT_INSTALLERS"), "HOME="+t.TempDir(), "KLEEBLATT_BINARY=", "DO_NOT_TRACK=1",
					"npm_config_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false",
					"YARN_ENABLE_NETWORK=0", "YARN_ENABLE_TELEMETRY=0")
				for _, w := range append(want, "kleeblatt "+node.Version) {
					if !strings.Contains(out, w) {
						t.Errorf("the output lacks %q:\n%s", w, out)
					}
				}
			}
			run("pm " + m.add + " ./release/kleeblatt-server-linux-x64.tgz")
			run("pm "+m.add+" ./release/kleeblatt.tgz\npm "+m.add+" ./release/kleeblatt-server-*.tgz\npm "+m.exec+
				" kleeblatt version\n"+
				"rm -rf node_modules .yarn .pnp.*\npm "+m.reinstall+"\npm run test", "# pass 1")
		})
	}
}
