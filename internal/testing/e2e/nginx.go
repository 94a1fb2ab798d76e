//go:build unix

package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// NeedProgram returns the path of a program. If it is not installed, the test fails in CI and is
// skipped elsewhere.
func NeedProgram(t *testing.T, name string) string {
	t.Helper()
	program, err := exec.LookPath(name)
	if err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal(err)
		}
		t.Skip(name, "is not installed")
	}
	return program
}

// StartProxy runs a program whose last argument is a file with its configuration, and waits until
// it listens on address.
func StartProxy(t *testing.T, address, name, conf string, args ...string) Process {
	t.Helper()
	p := StartProcess(t, name,
		exec.Command(NeedProgram(t, name), append(args, testutil.TempFile(t, name+".conf", conf))...),
		os.Kill)
	Eventually(t, name+" takes connections", func() bool {
		c, err := net.Dial("tcp", address)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	return p
}

// NginxConfig returns the configuration of the manual and of init. Its three addresses are replaced
// with those of the nodes.
func NginxConfig(t *testing.T, nodes []*Node) string {
	t.Helper()
	conf := ReadFile(t, Path("docs/examples/proxies/nginx.conf"))
	for i := range 3 {
		example := fmt.Sprintf("10.0.0.%d:8080", i+1)
		if !strings.Contains(conf, example) {
			t.Fatalf("the manual's configuration of nginx lacks %s", example)
		}
		conf = strings.ReplaceAll(conf, example, nodes[i%len(nodes)].Client)
	}
	return conf
}

// StartNginx starts nginx with the given contents of its http block, and returns the address that
// replaces port 80.
func StartNginx(t *testing.T, conf string) string {
	t.Helper()
	address := ports.Address(t)
	if !strings.Contains(conf, "listen 80") {
		t.Fatalf("the configuration does not listen on port 80:\n%s", conf)
	}
	conf = strings.ReplaceAll(conf, "listen 80", "listen "+address)
	dir := t.TempDir()
	StartProxy(t, address, "nginx", NginxMainConfig(dir, conf), "-p", dir, "-c")
	return address
}

// NginxMainConfig returns a whole configuration with the given contents of its http block. nginx
// then stays in the foreground, and writes only to dir.
func NginxMainConfig(dir, conf string) string {
	temp := ""
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		temp += fmt.Sprintf("%s_temp_path %s;\n", kind, filepath.Join(dir, kind))
	}
	return "daemon off; master_process off; error_log stderr; pid " + filepath.Join(dir, "pid") +
		";\nevents {}\nhttp {\naccess_log off;\n" + temp + conf + "}\n"
}
