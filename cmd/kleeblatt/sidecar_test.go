//go:build unix && !slim

package main

import (
	"context"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

// kubernetesExample returns the command and the startup probe in the sidecar's guide.
func kubernetesExample(t *testing.T) (command, probe []string) {
	var pod struct {
		InitContainers []struct {
			Command      []string
			StartupProbe struct{ Exec struct{ Command []string } } `yaml:"startupProbe"`
		} `yaml:"initContainers"`
	}
	block := e2e.GuideBlocks(t, "clients/sidecar.md", "Kubernetes", "yml")[0]
	if err := yaml.Unmarshal([]byte(block), &pod); err != nil {
		t.Fatal(err)
	}

	container := pod.InitContainers[0]
	return container.Command[1:], container.StartupProbe.Exec.Command[1:]
}

func replaceInWords(words []string, oldNew ...string) (replaced []string) {
	for _, word := range words {
		replaced = append(replaced, strings.NewReplacer(oldNew...).Replace(word))
	}
	return replaced
}

// The pod starts with an outdated password, which Kubernetes then replaces.
func TestSidecarInKubernetesFollowsItsSecret(t *testing.T) {
	const mountedPassword = "/run/secrets/kleeblatt/app.password"
	manifest := e2e.ReadFile(t, e2e.Path("cmd/release/kubernetes.yaml"))
	users := regexp.MustCompile(`users:\n.*\n`).FindString(manifest)
	users = strings.Replace(users, mountedPassword, testutil.TempFile(t, "node.password", "the current password"), 1)
	n := nodetest.Start(t, "--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off",
		"--config", testutil.TempFile(t, "node.yaml", users))

	password := testutil.TempFile(t, "app.password", "an outdated password")
	command, probe := kubernetesExample(t)
	command = replaceInWords(command, mountedPassword, password, "ws://kleeblatt:8080/ws", n.URLs()[0])
	command = slices.Insert(command, 1, "--listen=ws://127.0.0.1:0/ws")

	var log testutil.Log
	ctx, stop := context.WithCancel(t.Context())
	exited := make(chan int)
	go func() { exited <- run(ctx, command, stdio{strings.NewReader(""), &log, &log}) }()
	defer func() {
		stop()
		<-exited
	}()

	listening := regexp.MustCompile(`is listening.*(ws://[\d.:]+/ws)`)
	e2e.Eventually(t, "the sidecar listens", func() bool { return listening.MatchString(log.String()) })
	url := listening.FindStringSubmatch(log.String())[1]
	probe = replaceInWords(probe, mountedPassword, password, defaultSidecarURL, url)
	declines(t, "authentication_denied", probe...)

	if err := os.WriteFile(password, []byte("the current password"), 0o600); err != nil {
		t.Fatal(err)
	}
	does(t, probe...)
}

func TestSidecarKeepsItsSecretWhileTheFileIsEmpty(t *testing.T) {
	file := secretFile{
		path:   testutil.TempFile(t, "secret", "second"),
		log:    slog.New(slog.DiscardHandler),
		latest: "first",
	}
	file.read()

	if err := os.Truncate(file.path, 0); err != nil {
		t.Fatal(err)
	}

	if got := string(file.read()); got != "second" {
		t.Errorf("the empty file gives the secret %q, want the previous one", got)
	}
}
