//go:build unix

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// TestEmbeddingGuideShowsTheExample compares the guide with the files that the browser suite runs.
func TestEmbeddingGuideShowsTheExample(t *testing.T) {
	for language, file := range map[string]string{"go": "chat.go", "yaml": "node.yaml", "js": "page.js"} {
		shown := e2e.GuideBlocks(t, "clients/embedding.md", "", language)[0]
		if !strings.Contains(e2e.ReadFile(t, e2e.Path("docs/examples/webapp/"+file)), shown) {
			t.Errorf("the guide's first %s block is not a part of %s", language, file)
		}
	}

	shown := e2e.GuideBlocks(t, "build/testing-applications.md", "", "go")[0]
	if !strings.Contains(e2e.ReadFile(t, e2e.Path("docs/examples/webapp/chat_test.go")), shown) {
		t.Error("the Go block of the testing guide is not a part of chat_test.go")
	}
}

// TestProcessClientExampleBuilds builds the program in the client's package documentation with only
// the documented steps.
func TestProcessClientExampleBuilds(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	text := e2e.ReadFile(t, e2e.Path("transport/client/doc.go"))
	_, program, shown := strings.Cut(text, "//\tpackage main\n")
	program, _, ended := strings.Cut(program, "\n// ")
	if !shown || !ended {
		t.Fatal("the package shows no program")
	}
	buildAsDocumented(t, "package main"+strings.ReplaceAll("\n"+program, "\n//", "\n"), text)
}

// moduleBuilds serializes the builds of buildAsDocumented. The first one compiles kleeblatt as a
// dependency, and the others find it in the build cache. Concurrent builds would each compile it.
var moduleBuilds sync.Mutex

// buildAsDocumented builds a program as a separate module, and returns the path of the binary. It
// runs go mod tidy only if text includes that step.
func buildAsDocumented(t *testing.T, program, text string) string {
	t.Helper()
	source := e2e.Path(".")
	dir := t.TempDir()
	testutil.WriteFile(t, filepath.Join(dir, "main.go"), program)
	testutil.WriteFile(t, filepath.Join(dir, "go.mod"),
		fmt.Sprintf("module example.org/adder\n\ngo 1.26.0\n\nrequire kleeblatt v0.0.0\n\nreplace kleeblatt => %q\n",
			source))
	goTool := func(words ...string) {
		t.Helper()
		cmd := exec.Command("go", words...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOSUMDB=off", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(words, " "), err, out)
		}
	}
	moduleBuilds.Lock()
	defer moduleBuilds.Unlock()
	if strings.Contains(text, "go mod tidy") {
		goTool("mod", "tidy") // this downloads the test dependencies of libraries, unless they are in the module cache
	}
	goTool("build", "-o", "adder")
	return filepath.Join(dir, "adder")
}
