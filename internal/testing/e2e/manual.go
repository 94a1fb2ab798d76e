package e2e

import (
	"crypto/x509"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// root is the repository's directory. It is found at startup, before a test can change the working
// directory.
var root = func() string {
	dir, _ := os.Getwd()
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	panic("go.mod not found: run the tests inside the repository")
}()

// Path returns the absolute path of a file in the repository.
func Path(name string) string { return filepath.Join(root, name) }

// The directories of the examples.
var (
	ChatDir   = Path("docs/examples/chat")
	StreamDir = Path("docs/examples/stream")
)

// ReadFile returns the text of a file, or stops the test.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// SecretFile matches the paths of key and password files in the manual.
var SecretFile = regexp.MustCompile(`/etc/kleeblatt/[\w-]+\.(key|password)|secrets/\w+\.key`)

// GuideBlocks returns the code blocks in a language that follow a heading of a guide. An empty
// heading selects all of them.
func GuideBlocks(t *testing.T, name, heading, language string) []string {
	t.Helper()
	text := ReadFile(t, filepath.Join(Path("docs"), name))
	if heading != "" {
		_, text, _ = strings.Cut(text, "# "+heading+"\n")
	}
	var blocks []string
	for _, part := range strings.Split(text, "```"+language+"\n")[1:] {
		block, _, _ := strings.Cut(part, "```")
		blocks = append(blocks, block)
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s example below %q", name, language, heading)
	}
	return blocks
}

// GuideConfig writes a configuration example to a file, and points its paths at test files. Every
// password is "pencil".
func GuideConfig(t *testing.T, example string) string {
	t.Helper()
	const keys = `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`
	plugins := Path("internal/node/plugin/examples")
	dir := t.TempDir()
	cert, key, err := certs.New(x509.Certificate{DNSNames: []string{"node1"}, IsCA: true, BasicConstraintsValid: true},
		nil).Write(dir, "node1")
	if err != nil {
		t.Fatal(err)
	}
	secret := func(name string) string { return testutil.TempFile(t, "secret", strings.Repeat(name, 16)) }
	example = strings.NewReplacer(
		"/var/lib/kleeblatt", filepath.Join(dir, "data"),
		"/etc/kleeblatt/site.pem", cert, "/etc/kleeblatt/site.key", key,
		"/etc/kleeblatt/node1.pem", cert, "/etc/kleeblatt/node1.key", key, "/etc/kleeblatt/ca.pem", cert,
		"/etc/kleeblatt/cluster.key", secret("cluster"),
		"secrets/cluster.key", secret("cluster"), "secrets/identity.key", secret("identity"),
		"/etc/kleeblatt/http.secret", testutil.TempFile(t, "http", "whsec_"+strings.Repeat("A", 32)),
		"/etc/kleeblatt/admin.tokens", secret("token"),
		"/etc/kleeblatt/issuer.json", testutil.TempFile(t, "issuer.json", keys),
		"/etc/kleeblatt/schema.wasm", filepath.Join(plugins, "schema/schema.wasm"),
		"/etc/kleeblatt/rules.wasm", filepath.Join(plugins, "rules/rules.wasm"),
	).Replace(example)
	return testutil.TempFile(t,
		"node.yaml", SecretFile.ReplaceAllString(example, testutil.TempFile(t, "password", "pencil")))
}

// ReadTree returns the contents of the files below dir, by their relative paths.
func ReadTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[path] = ReadFile(t, filepath.Join(dir, path))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// PrintedCommands returns the arguments of the lines in text that run a subcommand.
func PrintedCommands(text, subcommand string) (commands [][]string) {
	for _, m := range regexp.MustCompile(`(?m)^  kleeblatt (`+subcommand+` .*)$`).FindAllStringSubmatch(text, -1) {
		commands = append(commands, strings.Fields(strings.ReplaceAll(m[1], `"`, "")))
	}
	return commands
}

// DeploymentSteps returns the commands of the five steps in the manual.
func DeploymentSteps(t *testing.T) []string {
	t.Helper()
	steps := GuideBlocks(t, "start/production.md", "Deploy", "sh")
	steps = steps[:len(steps)-len(GuideBlocks(t, "start/production.md", "Staging", "sh"))]
	if len(steps) != 5 {
		t.Fatalf("the manual has %d steps with commands, want 5", len(steps))
	}
	for i, step := range steps {
		steps[i] = strings.ReplaceAll(strings.TrimSpace(step), "\n   ", "\n")
	}
	return steps
}
