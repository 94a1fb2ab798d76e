package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/release"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/testutil"
)

// These tests check that the files shipped with a release are consistent with each other and with
// the binary.

func shipped(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// configured parses the flags of serve with text in place of /etc/kleeblatt/node.yaml. It creates
// the key and password files that text names.
func configured(t *testing.T, text string, words ...string) config.Config {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "node.yaml")
	secret := filepath.Join(dir, "secret")
	cert, key, err := certs.Loopback().Write(dir, "admin")
	if err != nil {
		t.Fatal(err)
	}
	text = regexp.MustCompile(`/[\w/]+/[\w-]+\.(key|password|tokens)\b`).ReplaceAllString(text, secret)
	text = regexp.MustCompile(`(?m)^cert: .*\nkey: .*`).ReplaceAllString(text, "cert: "+cert+"\nkey: "+key)
	text = regexp.MustCompile(`(?m)^data: .*`).ReplaceAllString(text, "data: "+dir)
	for name, text := range map[string]string{file: text, secret: strings.Repeat("k", 32)} {
		testutil.WriteFile(t, name, text)
	}
	for i, w := range words {
		words[i] = strings.Replace(w, "/etc/kleeblatt/node.yaml", file, 1)
	}
	c, err := config.Parse(words)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Warnings) > 0 {
		t.Errorf("the shipped configuration\n%s\ncauses the warnings %q, want none", text, c.Warnings)
	}
	return c
}

// The systemd unit's command line accepts the packaged configuration, both as shipped and with the
// cluster settings uncommented.
func TestUnit(t *testing.T) {
	line := between(t, shipped(t, "kleeblatt.service"), "\nExecStart=/usr/bin/kleeblatt serve ", "\n")
	if strings.Contains(shipped(t, "kleeblatt.service"), "\nMemoryDenyWriteExecute=yes") {
		t.Error("the unit forbids compiled plugins")
	}
	alone := shipped(t, "default.yaml")
	if c := configured(t, alone, strings.Fields(line)...); c.Listen[0].Addr != "127.0.0.1:8080" || len(c.Join) != 0 {
		t.Errorf("%+v, joins %q", c.Listen, c.Join)
	}
	_, member, _ := strings.Cut(alone, "#\n#")
	member = strings.ReplaceAll(member, "\n#", "\n")
	if c := configured(t, member, strings.Fields(line)...); c.Name != "node1" || len(c.Join) != 3 ||
		len(c.ClusterKey) == 0 || len(c.Users) != 1 {
		t.Errorf("the cluster example was parsed as %+v, want node1 with 3 seeds, a cluster key and one user", c)
	}
}

func TestUnitNamesAPageOfThePackagedManual(t *testing.T) {
	folder := between(t, shipped(t, "deb/nfpm.yaml"), "{src: bin/share/docs, dst: ", ",")
	page := between(t, shipped(t, "kleeblatt.service"), " file://"+folder+"/", "\n")

	manual, err := release.Manual(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(manual, func(f release.File) bool { return f.Name == page }) {
		t.Errorf("the unit's Documentation= names %s, which is not in the manual", page)
	}
}

// Each Kubernetes manifest has a valid configuration, and a termination grace period longer than a
// drain.
func TestKubernetes(t *testing.T) {
	for _, name := range []string{"kubernetes.yaml", "kubernetes-durable.yaml"} {
		t.Run(name, func(t *testing.T) {
			manifest := shipped(t, name)
			c := checkManifest(t, manifest)
			persistent := strings.Contains(manifest, "\n  volumeClaimTemplates:\n    - metadata:\n        name: data\n")
			if persistent != c.Realms[0].Durable || persistent == strings.Contains(manifest, "emptyDir") {
				t.Errorf("persistent volumes: %v, realms: %+v", persistent, c.Realms)
			}
			if !strings.Contains(shipped(t, "../../Makefile"), " cmd/release/"+name+" ") {
				t.Error("make release does not ship the manifest")
			}
		})
	}
}

func TestManifestsDifferOnlyInStorage(t *testing.T) {
	storage := regexp.MustCompile(
		`(?m)^#.*\n|^ +(realms|fsGroupChangePolicy):.*\n|^    data: /data\n|^ +- name: data\n +emptyDir.*\n|^  volumeClaimTemplates:\n(    .*\n)+`,
	)
	if storage.ReplaceAllString(shipped(t, "kubernetes.yaml"), "") !=
		storage.ReplaceAllString(shipped(t, "kubernetes-durable.yaml"), "") {
		t.Error("kubernetes.yaml and kubernetes-durable.yaml differ: make the same change in both")
	}
}

func checkManifest(t *testing.T, manifest string) config.Config {
	text := between(t, manifest, "\n  node.yaml: |\n", "\n---\n")
	words := between(t, manifest, "\n          args: [", "]\n")
	words = strings.NewReplacer(",", "", "$(POD_NAME)", "kleeblatt-0", "$(POD_IP)", "10.0.0.7").Replace(words)
	c := configured(t, strings.ReplaceAll("\n"+text, "\n    ", "\n"),
		append([]string{"--config", "/etc/kleeblatt/node.yaml"}, strings.Fields(words)...)...)
	if c.Name != "kleeblatt-0" || c.Advertise != "10.0.0.7" || len(c.ClusterKey) == 0 || len(c.Users) != 1 {
		t.Errorf("the manifest configures %+v, want the pod's name and address, a cluster key and one user", c)
	}
	// Prometheus reaches the admin port of each pod, and the manifest's instructions create each
	// secret that the nodes read.
	port := between(t, manifest, "type: A, port: ", "}")
	if c.Admin != "0.0.0.0:"+port || !c.AdminGuarded() ||
		!strings.Contains(manifest, "{name: admin, containerPort: "+port+"}") {
		t.Errorf("Prometheus scrapes port %s, and the admin address is %s", port, c.Admin)
	}
	for _, m := range regexp.MustCompile(`/run/secrets/kleeblatt/([\w.]+)`).FindAllStringSubmatch(text, -1) {
		if !strings.Contains(manifest, "--from-file="+m[1]) && !strings.Contains(manifest, "--from-literal="+m[1]+"=") {
			t.Errorf("nothing creates the secret %s", m[1])
		}
	}
	grace, err := time.ParseDuration(strings.Fields(between(t, manifest, "\n      terminationGracePeriodSeconds: ",
		"\n"))[0] + "s")
	if err != nil || grace < c.DrainTimeout+5*time.Second {
		t.Errorf("Kubernetes kills a node after %v, but its drain may take %v (%v)", grace, c.DrainTimeout, err)
	}
	return c
}

func between(t *testing.T, text, begin, end string) string {
	t.Helper()
	_, rest, ok := strings.Cut(text, begin)
	found, _, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("found no text between %q and %q", begin, end)
	}
	return found
}

// The manual has a section for each alarm.
func TestPageKnowsAlarms(t *testing.T) {
	page := shipped(t, "../../docs/reference/alarms.md")
	for _, name := range alarm.Names() {
		if !strings.Contains(page, "\n### "+name+"\n") {
			t.Errorf("docs/reference/alarms.md has no section for the alarm %s", name)
		}
	}
}
