package browser

import (
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/procfs"
	"kleeblatt/transport/client"
)

// connectPages logs in to the first replica, and opens sessions that subscribe as the page does.
func (a *webApp) connectPages(count int) {
	address := a.replicas[0].address
	form := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := form.PostForm("http://"+address+"/login", url.Values{"name": {"ann"}})
	if err != nil {
		a.t.Fatalf("log in: %v", err)
	}
	response.Body.Close()
	options := &client.Options{Header: http.Header{"Cookie": {"login=" + response.Cookies()[0].Value}}}

	for range count {
		page, err := client.Dial(a.t.Context(), []string{"ws://" + address + "/live/ws"}, options)
		if err != nil {
			a.t.Fatalf("connect a page: %v", err)
		}
		a.t.Cleanup(func() { page.Close() })

		room := &client.SubscribeOptions{Keep: true, Last: 500}
		if _, err := page.Subscribe(a.t.Context(), "chat.room", room, func(*client.Event) {}); err != nil {
			a.t.Fatalf("subscribe: %v", err)
		}
	}
}

func TestProcessWebAppCostPerPage(t *testing.T) {
	const warmUpPages, pages, maxBytesPerPage = 500, 1500, 10_000
	e2e.NeedProcesses(t)
	t.Parallel()
	a := buildWebApp(t)
	a.start(0, "")
	process := a.replicas[0].process
	residentBytes := func() int {
		bytes, err := procfs.Memory(process.PID(), "VmRSS")
		if err != nil {
			t.Fatalf("read the replica's memory: %v", err)
		}
		return int(bytes)
	}
	a.connectPages(warmUpPages)
	before := residentBytes()

	a.connectPages(pages)

	bytesPerPage := (residentBytes() - before) / pages
	if bytesPerPage > maxBytesPerPage {
		t.Errorf("a page takes %d resident bytes, want at most %d", bytesPerPage, maxBytesPerPage)
	}

	process.Stop(syscall.SIGQUIT) // the runtime prints all goroutines
	process.Wait()
	goroutines := strings.Count(process.Log.String(), "\ngoroutine ")
	if goroutines == 0 || goroutines > warmUpPages {
		t.Errorf("the replica lists %d goroutines for %d pages, want none per page", goroutines, warmUpPages+pages)
	}
	t.Logf("%d resident bytes per page; %d goroutines for %d pages", bytesPerPage, goroutines, warmUpPages+pages)
}
