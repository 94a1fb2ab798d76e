//go:build linux

package install

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"kleeblatt/internal/node"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

var installationPage = e2e.Path("docs/start/installation.md")

// These programs subscribe at the URL in their argument, and print each event.
const (
	goSubscriber = `package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"kleeblatt/transport/client"
)

func main() {
	ctx := context.Background()
	c, err := client.Dial(ctx, os.Args[1:], nil)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.Subscribe(ctx, "com.example.greeting", nil, func(e *client.Event) { fmt.Println("received", e) }); err != nil {
		log.Fatal(err)
	}
	fmt.Println("subscribed")
	select {}
}
`
	jsSubscriber = `import {connect} from "kleeblatt";
const session = await connect(process.argv[2]);
await session.subscribe("com.example.greeting", ({args}) => console.log("received", JSON.stringify(args)));
console.log("subscribed");
`
)

// TestInstallation runs the commands of the installation page in temporary directories, against a
// local git repository with the current source. Each installed binary and library then has to route
// an event.
func TestInstallation(t *testing.T) {
	js := os.Getenv("KLEEBLATT_NODE")
	if js == "" {
		t.Skip("set KLEEBLATT_NODE; the test also needs git, make, npm and dpkg-deb")
	}
	c := e2e.NewCluster(t, 2)
	repository := publishSource(t)
	work := t.TempDir()
	e2e.Shell(t, work, pageCommands(t, "git clone URL", "URL", "file://"+repository), "GOBIN="+work+"/bin")
	e2e.Shell(t, work+"/kleeblatt",
		"make release LINUX="+runtime.GOARCH+" SYSTEMS=linux\ncd bin/release\nsha256sum -c SHA256SUMS\n"+
			"dpkg-deb -x kleeblatt_*.deb ../../../deb\ntar -xzf kleeblatt-*.tar.gz -C ../../..\nls kubernetes.yaml kubernetes-durable.yaml\ncp kleeblatt.tgz ../../..\nmkdir ../../../release\nmv *.whl *.tgz ../../../release\ncd ../../..\nrm -rf kleeblatt")
	installed := work + "/bin/kleeblatt"
	packaged := work + "/deb/usr/bin/kleeblatt"
	for i, binary := range []string{installed, packaged} {
		c.Nodes[i].Program = func() (string, error) { return binary, nil }
		c.Nodes[i].Prefix = []string{"env", "-C", work}
		c.Nodes[i].Start()
	}
	c.AwaitMesh()
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]

	// routes starts a subscriber, and publishes with the given binary at the given node until the
	// event arrives.
	routes := func(t *testing.T, publisher string, at *e2e.Node, dir string, words ...string) {
		s := e2e.StartSubscriber(t, t.Name(), dir, words...)
		e2e.Eventually(t, "the subscription", func() bool { return strings.Contains(s.Out.String(), "subscribed") })
		e2e.Eventually(t, "the event", func() bool {
			e2e.Shell(t, work, publisher+" pub --ack --url "+at.WS()+" com.example.greeting hello")
			return strings.Contains(s.Out.String(), `["hello"]`)
		})
		t.Log(strings.TrimSpace(s.Out.String()))
	}
	t.Run("go install", func(t *testing.T) {
		t.Log(e2e.Shell(t, work, installed+" version"))
		routes(t, installed, n1, work, installed, "sub", "--url", n1.WS(), "com.example.greeting")
	})
	t.Run("Debian package", func(t *testing.T) {
		t.Log(e2e.Shell(t, work, packaged+" version"))
		routes(t, packaged, n2, work, packaged, "sub", "--url", n2.WS(), "com.example.greeting")
	})
	t.Run("without Go", func(t *testing.T) { testPackagesWithoutGo(t, work+"/release") })
	t.Run("manual", func(t *testing.T) {
		// internal/release tests the links. Here the package and the archive must contain the same,
		// complete folder.
		e2e.Shell(t, work, "diff -r -x copyright deb/usr/share/doc/kleeblatt kleeblatt-"+node.Version+"-linux-*/docs\n"+
			"cd deb/usr/share/doc/kleeblatt\nls README.md start/installation.md files/cmd/release/kleeblatt.service")
	})
	t.Run("Go library", func(t *testing.T) {
		dir := t.TempDir()
		testutil.WriteFile(t, dir+"/main.go", goSubscriber)
		// A module cache of its own keeps this run's commit out of the real one, which serves the
		// dependencies.
		proxies := e2e.Shell(t, dir, `echo "file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)"`)
		t.Log(e2e.Shell(t, dir,
			"go mod init example.com/app\n"+pageCommands(t, "go mod edit")+"go build -o app\ngrep '^replace' go.mod",
			"GOMODCACHE="+t.TempDir(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -modcacherw", "GOPROXY="+proxies,
			"GOSUMDB=off",
			"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+filepath.Dir(repository)+"/.insteadOf",
			"GIT_CONFIG_VALUE_0=https://git.example.com/team/", "GIT_ALLOW_PROTOCOL=file:https"))
		routes(t, packaged, n2, dir, dir+"/app", n1.WS())
	})
	t.Run("npm package", func(t *testing.T) {
		dir := t.TempDir() // allow_remote=none is the default of npm 12
		testutil.WriteFile(t, dir+"/package.json", "{}")
		testutil.WriteFile(t, dir+"/app.mjs", jsSubscriber)
		t.Log(e2e.Shell(t, dir, pageCommands(t, "curl -fO", "127.0.0.1:8080", n2.Client)+
			"npm ci\nnpm ls --parseable --long kleeblatt | cut -d: -f2",
			"npm_config_cache="+t.TempDir(),
			"npm_config_audit=false", "npm_config_fund=false", "npm_config_update_notifier=false",
			"npm_config_loglevel=error", "no_proxy=127.0.0.1", "npm_config_allow_remote=none"))
		routes(t, installed, n1, dir, js, "app.mjs", n2.WS())

		_, served, err := (&e2e.Node{Admin: n1.Client}).Get("/kleeblatt.tgz")
		if err != nil || !bytes.Equal(served, []byte(e2e.ReadFile(t, dir+"/kleeblatt.tgz"))) {
			t.Errorf("the nodes serve different packages (%v)", err)
		}
		// The package of make release adds only text for readers.
		e2e.Shell(t, dir,
			"tar -xzf "+work+
				"/kleeblatt.tgz\nrm -r package/docs package/README.md package/LICENSE\ndiff -r package node_modules/kleeblatt")
	})
}

// publishSource commits the working tree to a new bare repository, and returns the repository's
// path.
func publishSource(t *testing.T) string {
	t.Helper()
	repository := filepath.Join(t.TempDir(), "kleeblatt.git")
	e2e.Shell(t, e2e.Path("."), `git init -q --bare "$GIT_DIR"
export GIT_WORK_TREE=.
git -c core.compression=0 add -A
git -c user.name=test -c user.email=test@example.com -c commit.gpgSign=false commit -q -m source`,
		"GIT_DIR="+repository)
	return repository
}

// pageCommands returns the shell block of the installation page that contains the text, with pairs
// of strings replaced.
func pageCommands(t *testing.T, containing string, replacements ...string) string {
	t.Helper()
	for _, rest := range strings.Split(e2e.ReadFile(t, installationPage), "```sh\n")[1:] {
		if block, _, _ := strings.Cut(rest, "```"); strings.Contains(block, containing) {
			return strings.NewReplacer(replacements...).Replace(block)
		}
	}
	t.Fatalf("%s has no commands with %q", installationPage, containing)
	return ""
}
