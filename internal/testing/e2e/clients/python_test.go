//go:build linux

package clients

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/node"
	packaging "kleeblatt/internal/release"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// These tests install the Python client outside the checkout, and run the programs of its guides.
// KLEEBLATT_PYTHON needs the client's dependencies, and flit_core, fastapi and uvicorn.

var pythonSource = e2e.Path("transport/python")

// pipInstall installs a package into a new directory without using an index, and returns that
// directory and the Python.
func pipInstall(t *testing.T, requirement string) (dir, python string) {
	t.Helper()
	dir = t.TempDir()
	e2e.Shell(
		t,
		dir,
		`"$KLEEBLATT_PYTHON" -m pip install -q --no-index --no-deps --no-build-isolation --no-compile --target . "$WANTED"`,
		"WANTED="+requirement,
	)
	return dir, os.Getenv("KLEEBLATT_PYTHON")
}

// writeWheel builds the wheel as make release does, and returns its path.
func writeWheel(t *testing.T) string {
	t.Helper()
	if os.Getenv("KLEEBLATT_PYTHON") == "" {
		t.Skip("set KLEEBLATT_PYTHON")
	}
	name, packed, err := packaging.Wheel(os.DirFS(pythonSource),
		packaging.Options{Name: "kleeblatt", Version: node.Version, Time: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	wheel := testutil.TempFile(t, name, string(packed))
	return wheel
}

// writePythonExample saves a program of the guide, with the addresses of a cluster's first two
// nodes.
func writePythonExample(t *testing.T, program, path string, c *e2e.Cluster) {
	t.Helper()
	addresses := strings.NewReplacer("127.0.0.1:8080", c.Nodes[0].Client, "127.0.0.1:8081", c.Nodes[1].Client)
	testutil.WriteFile(t, path, addresses.Replace(program))
}

// TestClientsPythonPackage installs the wheel and a git URL. Each has to route an event and a call,
// and both must have the same files and metadata.
func TestClientsPythonPackage(t *testing.T) {
	t.Parallel()
	wheel := writeWheel(t)
	c := e2e.StartCluster(t, 2)
	repository := t.TempDir()
	e2e.Shell(t, e2e.Path("."), `git init -q --bare "$GIT_DIR"
export GIT_WORK_TREE=.
git add transport/python
git -c user.name=test -c user.email=test@example.com -c commit.gpgSign=false commit -q -m source`,
		"GIT_DIR="+repository)

	var contents []string
	for _, requirement := range []string{wheel, "git+file://" + repository + "#subdirectory=transport/python"} {
		dir, python := pipInstall(t, requirement)
		contents = append(contents,
			e2e.Shell(
				t,
				dir,
				"find kleeblatt -type f | sort | xargs sha256sum; grep . kleeblatt-*.dist-info/METADATA | grep -v -e ^Metadata-Version -e ^Import-Name | sort",
			))
		writePythonExample(t, e2e.GuideBlocks(t, "clients/python.md", "", "python")[0], dir+"/example.py", c)
		if got, want := e2e.Shell(t, dir, python+" -W error example.py")+"\n",
			e2e.GuideBlocks(t, "clients/python.md", "", "text")[0]; got != want {
			t.Errorf("installed from %s, the example printed %q, want %q", requirement, got, want)
		}
	}
	if contents[0] != contents[1] {
		t.Errorf("the wheel installs\n%s\nbut the git URL installs\n%s", contents[0], contents[1])
	}
}

// TestClientsPythonFastAPI kills the node of the guide's service while requests are in flight. All
// of them have to succeed, and a subscriber has to get each order once.
func TestClientsPythonFastAPI(t *testing.T) {
	t.Parallel()
	wheel := writeWheel(t)
	c := e2e.StartCluster(t, 3)
	dir, python := pipInstall(t, wheel)
	writePythonExample(t, e2e.ReadFile(t, e2e.Path("docs/examples/python/shop.py")), dir+"/shop.py", c)
	address := ports.Address(t)
	_, port, _ := net.SplitHostPort(address)
	service := e2e.StartSubscriber(t, "uvicorn", dir, python,
		"-m", "uvicorn", "shop:app", "--no-access-log", "--port", port)
	orders := e2e.StartSubscriber(t, "sub", dir, c.Nodes[2].Cmd.Path, "sub", "--keep", "--url", c.Nodes[2].WS(),
		ordersTopic)
	e2e.Eventually(t, "the service", func() bool { return strings.Contains(service.Out.String(), "Uvicorn running") })
	e2e.Eventually(t, "the subscriber", func() bool { return strings.Contains(orders.Out.String(), "subscribed") })

	const workers, total = 4, 400
	var requests sync.WaitGroup
	for first := range workers {
		requests.Go(func() {
			for number := first; number < total; number += workers {
				if got := postOrder(address, number); got != `200 {"cents":500}` {
					t.Errorf("order %d: %s", number, got)
				}
				if number == total/4 {
					c.Nodes[0].Cmd.Process.Kill()
				}
			}
		})
	}
	requests.Wait()
	if !strings.Contains(service.Out.String(), "lost the connection") {
		t.Error("the service was not connected to the node that was killed")
	}
	e2e.Eventually(t, "all orders", func() bool { return len(ordersOf(orders)) >= total })
	numbers := slices.Sorted(slices.Values(ordersOf(orders)))
	if len(numbers) != total || len(slices.Compact(numbers)) != total {
		t.Errorf("the subscriber did not get each of %d orders once: %v", total, ordersOf(orders))
	}
}

// postOrder returns the status and the body of the response, or the error.
func postOrder(address string, number int) string {
	order := fmt.Sprintf(`{"number": %d, "quantity": 2}`, number)
	response, err := http.Post("http://"+address+"/orders", "application/json", strings.NewReader(order))
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

// TestClientsPythonDevice starts the guide's device before its nodes, with the guide's rules. A
// backend has to get the reading that the device has stored meanwhile, and has to find the device
// online and callable.
func TestClientsPythonDevice(t *testing.T) {
	t.Parallel()
	wheel := writeWheel(t)
	config := e2e.GuideBlocks(t, "clients/python.md", "A device", "yaml")[0] +
		"anonymous: backend\nunlisted_roles: allow\n"
	c := e2e.NewCluster(t, 2, "--config", testutil.TempFile(t, "node.yaml", config))
	dir, python := pipInstall(t, wheel)
	writePythonExample(t, e2e.ReadFile(t, e2e.Path("docs/examples/python/meter.py")), dir+"/meter.py", c)
	testutil.WriteFile(t, dir+"/meter.key", "4d57d97a68f555696620a6d849c0ce582568518d729eb753dc7c732de2804510\n")
	device := e2e.StartSubscriber(t, "meter.py", dir, python, "meter.py")
	e2e.Eventually(t, "a stored reading", func() bool {
		stored, _ := os.ReadFile(dir + "/outbox.db")
		return strings.Contains(string(stored), "kwh")
	})
	c.Nodes[0].Start()

	testutil.WriteFile(t, dir+"/backend.py", `import asyncio, sys, kleeblatt

async def main():
    readings = asyncio.Queue()
    online = asyncio.Event()

    async def ingest(reading):
        await readings.put(kleeblatt.current_call().caller_authid)

    async def on_change(change):
        if any(member.authid == "meter-17" for member in change.members):
            online.set()

    async with asyncio.timeout(60), kleeblatt.connect(sys.argv[1], wait=True) as session:
        await session.register("plant.ingest", ingest, disclose_caller=True)
        await session.presence("plant.online", on_change)
        await online.wait()
        print(await readings.get(), *await session.call("plant.meter.meter-17.read"))

asyncio.run(main())
`)
	if got, want := e2e.Shell(t, dir, python+" backend.py "+c.Nodes[0].WS()), "meter-17 time kwh"; got != want {
		t.Errorf("the backend printed %q, want %q", got, want)
	}
	if strings.Contains(device.Out.String(), "ERROR") {
		t.Error("the device has logged an error")
	}
}
