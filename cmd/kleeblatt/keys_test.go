//go:build unix && !slim

package main

import (
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
)

func TestReloadReportsFailedKeyFetch(t *testing.T) {
	var busy atomic.Bool
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if busy.Load() {
			w.Header().Set("Retry-After", "60")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		io.WriteString(w, `{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`)
	}))
	defer issuer.Close()
	nodes := startReloadable(t, "n1", "n2")
	configure := func(user string) {
		for _, n := range nodes {
			n.write(t, strings.Replace(annAndRules, "ann", user, 1)+"jwt: {issuer: i, audience: a, role: r, keys: '"+
				issuer.URL+"'}\n")
		}
	}
	configure("ann")
	does(t, "reload", "--admin", "n1", "--all")

	busy.Store(true)
	for user, flags := range map[string][]string{"bob": {"--admin", "n2"}, "cat": {"--admin", "n1", "--all"}} {
		configure(user)
		status, out, complaint := ask(t.Context(), append([]string{"reload"}, flags...)...)
		if status != exitFailed || !strings.Contains(complaint, "configuration was applied") ||
			!strings.Contains(complaint, "old keys are still valid") || !strings.Contains(out+complaint, "status 429") {
			t.Errorf("%v: status %d\n%s%s", flags, status, out, complaint)
		}
		e2e.Connect(t, client.Config{
			NoReconnect: true,
			Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: "hunter2"},
		}, nodes[1].URLs()[0])
	}
	busy.Store(false)
	does(t, "reload", "--admin", "n1", "--all") // it ignores Retry-After
}

// The test runs itself again without the system's certificates, as in the container image.
func TestRootCertificatesAreBuiltIn(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux lets the environment hide the system's certificates")
	}
	if os.Getenv("SSL_CERT_FILE") == os.DevNull {
		if pool, err := x509.SystemCertPool(); err != nil || pool.Equal(x509.NewCertPool()) {
			t.Errorf("there are no root certificates: %v", err)
		}
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = []string{"SSL_CERT_FILE=" + os.DevNull, "SSL_CERT_DIR=" + t.TempDir()}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("the test failed with the system's certificates hidden: %v\n%s", err, out)
	}
}
