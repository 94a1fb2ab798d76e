//go:build unix

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

// startCompressing starts a node on which the realm "on" compresses without context, and the realm "context" with it.
func startCompressing(t *testing.T) *proc {
	t.Helper()
	file := filepath.Join(t.TempDir(), "compress.yaml")
	const text = `compress: on
limits: {message: 512KiB}
realms:
  "on": {}
  context: {roles: {anonymous: {compress: context, rules: [{uri: "", match: prefix, allow: [publish, subscribe]}]}}}
roles: {anonymous: [{uri: "", match: prefix, allow: [publish, subscribe]}]}
`
	testutil.WriteFile(t, file, text)
	return startCluster(t, 1, "--config", file).nodes[0]
}

// wantCompression checks by the metrics that the messages in these directions have shrunk to less than half.
func wantCompression(t *testing.T, p *proc, directions ...string) {
	t.Helper()
	for _, direction := range directions {
		eventually(t, "the metrics show that messages were "+direction+" compressed", func() bool {
			_, body, _ := p.get("/metrics")
			value := func(name string) float64 {
				_, rest, _ := strings.Cut(string(body), "\n"+name+`{direction="`+direction+`"} `)
				line, _, _ := strings.Cut(rest, "\n")
				n, _ := strconv.ParseFloat(line, 64)
				return n
			}
			return value("kleeblatt_uncompressed_bytes_total") > max(2*value("kleeblatt_compressed_bytes_total"), 100_000)
		})
	}
}

func TestClientsCompressJS(t *testing.T) {
	t.Parallel()
	dir, node := javaScript(t)
	p := startCompressing(t)
	runClient(t, dir, node, "autobahn_compress.mjs", p.ws())
	wantCompression(t, p, "sent", "received")
}

func TestClientsCompressPython(t *testing.T) {
	t.Parallel()
	python := os.Getenv("KLEEBLATT_PYTHON")
	if python == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	p := startCompressing(t)
	runClient(t, "testdata/clients", python, "autobahn_compress.py", p.ws())
	wantCompression(t, p, "sent", "received")
}

// The page sends itself events. Chromium fragments the message of noise, which is still large when it is compressed.
const compressingPage = `<!doctype html><title>compression</title><script>
async function run(realm) {
  const socket = new WebSocket("URL", "wamp.2.json");
  const exchange = (message) => new Promise((resolve) => {
    socket.onmessage = (e) => resolve(JSON.parse(e.data));
    socket.onclose = (e) => resolve(e.code);
    socket.send(JSON.stringify(message));
  });
  await new Promise((resolve) => socket.onopen = socket.onclose = resolve);
  await exchange([1, realm, {roles: {publisher: {}, subscriber: {}}}]);
  await exchange([32, 1, {}, "t"]);
  let request = 1;
  const publish = (text) => exchange([16, ++request, {exclude_me: false}, "t", [text]]);
  const noise = Array.from({length: 30000}, () => Math.random().toString(36).slice(2)).join("");
  const readings = Array.from({length: 50}, (_, i) => "the temperature in hall 3 is " + i + " °C");
  for (const text of [...readings, "grüße 🍀 ".repeat(200), noise, "x".repeat(500000), "x".repeat(500000), ...readings]) {
    if ((await publish(text))[4]?.[0] !== text) return "lost " + text.slice(0, 40);
  }
  return socket.extensions.split(";")[0] + " " + await publish("x".repeat(600000));
}
</script>`

func TestCompressionInBrowser(t *testing.T) {
	p := startCompressing(t)
	b := showPage(t, strings.Replace(compressingPage, "URL", p.ws(), 1))
	for _, realm := range []string{"on", "context"} {
		b.eval(`void run("` + realm + `").then((r) => window.` + realm + `Result = r, (e) => window.` + realm + `Result = e)`)
		var got string
		eventually(t, "the page has finished", func() bool {
			got = b.eval("window." + realm + "Result")
			return got != "undefined"
		})
		if got != "permessage-deflate 1009" {
			t.Errorf("realm %s: %s", realm, got)
		}
	}
	wantCompression(t, p, "sent", "received")
}
