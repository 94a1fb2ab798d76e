package node

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/store/boltstore"
	"kleeblatt/internal/testing/testutil"
)

func parseText(t *testing.T, text string) *config.Config {
	t.Helper()
	cfg, err := config.Parse([]string{"--config", configFile(t, text)})
	if err != nil {
		t.Fatal(err)
	}
	return &cfg
}

// startError returns the error of a start with a file, or "".
func startError(t *testing.T, text string) string {
	t.Helper()
	n, err := launch(slog.New(slog.DiscardHandler), embedderSettings{}, "--config", configFile(t, text))
	if err != nil {
		return err.Error()
	}
	n.Close()
	return ""
}

func TestStoreOfAnotherIdentityIsRefused(t *testing.T) {
	t.Parallel()
	first := strings.Repeat("a", 32)
	second := strings.Repeat("b", 32)

	for name, change := range map[string]string{
		"another key":      "cluster_key: " + second,
		"another identity": "cluster_key: " + first + "\nidentity: " + second,
		"no key":           "",
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			store := filepath.Join(dir, boltstore.FileName)
			base := "name: n1\ndata: " + dir + "\n"
			if err := startError(t, base+"cluster_key: "+first); err != "" {
				t.Fatal(err)
			}
			before, err := os.ReadFile(store)
			if err != nil {
				t.Fatal(err)
			}

			const want = "Put the previous value back"
			if err := startError(t, base+change); !strings.Contains(err, want) {
				t.Errorf("the start has returned %q, want a refusal", err)
			}
			if _, err := CheckStore(parseText(t, base+change)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("check has returned %v, want a refusal", err)
			}

			inMemory := runCluster(t, 1, "--config", configFile(t, base+change+"\nrealms: ['realm1,durable=no']"))[0]
			if err := inMemory.Reload(parseText(t, base+change)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the reload that makes a realm durable has returned %v, want a refusal", err)
			}
			inMemory.Close()

			if after, _ := os.ReadFile(store); string(after) != string(before) {
				t.Error("the refusals have changed the store")
			}

			if err := startError(t, base+"cluster_key: "+second+"\nidentity: "+first); err != "" {
				t.Errorf("a new key with the old identity is refused: %s", err)
			}
			if err := os.Rename(store, store+".old"); err != nil {
				t.Fatal(err)
			}
			if err := startError(t, base+change); err != "" {
				t.Errorf("the start without the store is refused: %s", err)
			}
		})
	}
}

func TestDurableNodeDoesNotStartWithoutItsDirectory(t *testing.T) {
	t.Parallel()
	// Permissions do not stop root, but not even root can replace a directory by a file.
	dir := t.TempDir()
	testutil.WriteFile(t, filepath.Join(dir, "life.damaged"), "")
	if err := os.MkdirAll(filepath.Join(dir, "life", "obstacle"), 0o700); err != nil {
		t.Fatal(err)
	}
	base := "name: n1\ndata: " + dir + "\n"

	if err := startError(t, base); !strings.Contains(err, "cannot be written") || !strings.Contains(err, "data: off") {
		t.Errorf("the start has returned %q, want a refusal with the remedy", err)
	}

	n := runCluster(t, 1, "--config", configFile(t, base+"realms: ['realm1,durable=no']"))[0]
	if err := n.Reload(parseText(t, base+"realms: ['realm1,durable=no', shop]")); err == nil {
		t.Error("a reload has added a durable realm")
	}
}

func TestReloadThatAddsData(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1)[0]
	data := "data: " + t.TempDir() + "\n"

	if err := n.Reload(parseText(t, data)); err != nil {
		t.Errorf("the reload has failed, although the realm stays as it is until a restart: %v", err)
	}
	if err := n.Reload(parseText(t, data+"realms: [realm1, shop]")); !errors.Is(err, errStartedWithoutData) {
		t.Errorf("the reload with a new durable realm has returned %v, want a request to restart", err)
	}
}
