//go:build unix

package main

import (
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// setVariables sets the variables whose names and values the pattern finds in a file, and returns
// them.
func setVariables(t *testing.T, file, pattern string) map[string]string {
	variables := map[string]string{}
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(e2e.ReadFile(t, file), -1) {
		variables[m[1]] = m[2]
		t.Setenv(m[1], m[2])
	}
	return variables
}

const envFileLine = `(?m)^(\w+)=(.*)$`

// The one configuration passes check without a warning in both environments.
func TestInitContainersPassesCheck(t *testing.T) {
	for _, flags := range []string{"", "--backend https://app.example/live --postgres"} {
		for _, c := range []struct {
			file, variable, args string
			isDurable            bool
		}{
			{"compose.yaml", `(?m)^ +([A-Z_]+): "?([^"\s]+)`, "--name n1 --data data", true},
			{"deployment.yaml", `(?m)^ +- \{name: ([A-Z_]+), value: "?([^"}]+)`, "--disposable", false},
		} {
			t.Run(c.file+flags, func(t *testing.T) {
				t.Chdir(t.TempDir())
				runInitOK(t, strings.Fields(". --containers "+flags)...)
				setVariables(t, ".env", envFileLine)
				setVariables(t, c.file, c.variable)
				t.Setenv("DATABASE_URL", "postgresql://app@db.example/app")
				t.Setenv("KLEEBLATT_ADVERTISE", "10.0.0.1")
				status, shown, complaints := ask(t.Context(), strings.Fields("check --show kleeblatt.yaml "+c.args)...)
				if status != exitOK || complaints != "" || strings.Contains(shown, "durable: true") != c.isDurable ||
					!strings.Contains(shown, "drain_timeout: 30s") {
					t.Errorf("status %d: %s%s", status, complaints, shown)
				}
			})
		}
	}
}

func TestInitContainersKeepsSecretsInEnvFile(t *testing.T) {
	t.Chdir(t.TempDir())
	testutil.WriteFile(t, ".gitignore", "node_modules")
	public := runInitOK(t, ".", "--containers")
	files := e2e.ReadTree(t, ".")
	for name, text := range files {
		if name != ".env" {
			public += text
		}
	}
	for name, value := range setVariables(t, ".env", envFileLine) {
		if strings.Contains(public, value) {
			t.Errorf("the value of %s is also outside .env", name)
		}
	}
	if info, err := os.Stat(".env"); err != nil || info.Mode().Perm() != 0o600 ||
		files[".gitignore"] != "node_modules\n.env\n" {
		t.Errorf(".env is not private, or not ignored: %v, %q", err, files[".gitignore"])
	}
	runInitOK(t, ".", "--containers")
	if !maps.Equal(files, e2e.ReadTree(t, ".")) {
		t.Error("a second run has changed a file")
	}
}

func TestManualShowsTheUpdateOfCompose(t *testing.T) {
	dir := t.TempDir()
	runInitOK(t, dir, "--containers")
	comments := strings.ReplaceAll(e2e.ReadFile(t, dir+"/compose.yaml"), "\n#   ", "\n")
	loop := regexp.MustCompile(`(?s)for n in .*?done\n`).FindString(comments)
	if loop == "" || !strings.Contains(e2e.ReadFile(t, "../../docs/operate/docker-kubernetes.md"), loop) {
		t.Errorf("the manual does not show:\n%s", loop)
	}
}

func TestInitRefusesDirectoryOfOtherKind(t *testing.T) {
	machines := t.TempDir()
	containers := t.TempDir()
	testutil.WriteFile(t, machines+"/.env", "APP_SECRET=1\n")
	checkInitRefuses(t, "its own .env", machines, "--containers")
	runInitOK(t, machines)
	checkInitRefuses(t, "omit --containers", machines, "--containers")

	checkInitRefuses(t, "--nodes does not apply", containers, "--containers", "--nodes", "10.0.0.1")
	runInitOK(t, containers, "--containers")
	checkInitRefuses(t, "add --containers", containers)
	testutil.WriteFile(t, containers+"/.env", "")
	checkInitRefuses(t, "empty files", containers, "--containers")
}
