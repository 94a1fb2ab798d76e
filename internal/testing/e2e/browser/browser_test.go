//go:build unix

package browser

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
)

// browser is a headless Chromium, controlled through the DevTools protocol over a pair of pipes.
type browser struct {
	t       *testing.T
	to      io.Writer
	from    *bufio.Reader
	calls   int
	session string // DevTools session of the current page
}

// startBrowser starts Chromium, or skips the test if it is not installed.
func startBrowser(t *testing.T, flags ...string) *browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("there is no chromium")
	}
	theirIn, ourOut, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	ourIn, theirOut, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
		"--no-first-run", "--process-per-site", "--disable-background-networking", "--disable-component-update",
		"--remote-debugging-pipe", "--user-data-dir="+t.TempDir())
	cmd.Args = append(cmd.Args, flags...)
	cmd.ExtraFiles = []*os.File{theirIn, theirOut} // Chromium expects file descriptors 3 and 4
	// Chromium's children can outlive it and write to the profile. They inherit the pipe for this
	// writer, so Wait returns only when they have exited too.
	cmd.Stderr = io.Discard
	cmd.WaitDelay = e2e.Patience
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirIn.Close()
	theirOut.Close()
	b := &browser{t: t, to: ourOut, from: bufio.NewReader(ourIn)}
	t.Cleanup(func() {
		io.WriteString(ourOut, `{"id":0,"method":"Browser.close"}`+"\x00") // Chromium may exit without responding
		ourOut.Close()
		late := time.AfterFunc(e2e.Patience, func() { cmd.Process.Kill() })
		cmd.Wait()
		late.Stop()
		ourIn.Close()
	})
	return b
}

// call sends a DevTools command and decodes its response into result. It skips events.
func (b *browser) call(method string, params map[string]any, result any) {
	b.t.Helper()
	if err := b.tryCall(method, params, result); err != nil {
		b.t.Fatal(err)
	}
}

// tryCall is like call, but returns an error if the browser refuses the command.
func (b *browser) tryCall(method string, params map[string]any, result any) error {
	b.t.Helper()
	b.calls++
	if params == nil {
		params = map[string]any{}
	}
	message := map[string]any{"id": b.calls, "method": method, "params": params}
	if b.session != "" {
		message["sessionId"] = b.session
	}
	text, err := json.Marshal(message)
	if err != nil {
		b.t.Fatal(err)
	}
	if _, err := b.to.Write(append(text, 0)); err != nil {
		b.t.Fatal(err)
	}
	for {
		text, err := b.from.ReadBytes(0)
		if err != nil {
			b.t.Fatalf("%s: the browser has exited: %v", method, err)
		}
		var answer struct {
			ID     int
			Result json.RawMessage
			Error  *struct{ Message string }
		}
		if err := json.Unmarshal(text[:len(text)-1], &answer); err != nil {
			b.t.Fatal(err)
		}
		if answer.ID != b.calls {
			continue
		}
		if answer.Error != nil {
			return fmt.Errorf("the browser refused %s: %s", method, answer.Error.Message)
		}
		if result != nil {
			if err := json.Unmarshal(answer.Result, result); err != nil {
				b.t.Fatal(err)
			}
		}
		return nil
	}
}

// open opens url in a new tab and waits until the page has loaded.
func (b *browser) open(url string) {
	b.t.Helper()
	var target struct{ TargetID string }
	b.session = ""
	b.call("Target.createTarget", map[string]any{"url": url}, &target)
	var attached struct{ SessionID string }
	b.call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &attached)
	b.session = attached.SessionID
	b.awaitAs("the browser shows "+url, `document.readyState === "complete" && location.href !== "about:blank"`)
}

// see sets the window size and the color scheme.
func (b *browser) see(width, height int, scheme string) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride",
		map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}, nil)
	b.call("Emulation.setEmulatedMedia",
		map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// eval evaluates an expression in the page and returns the result as a string. While the page may
// be navigating, use await instead.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	text, err := b.tryEval(expression)
	if err != nil {
		b.t.Fatal(err)
	}
	return text
}

// tryEval is like eval, but returns a refusal or an exception as an error.
func (b *browser) tryEval(expression string) (string, error) {
	b.t.Helper()
	var answer struct {
		Result           struct{ Value any }
		ExceptionDetails json.RawMessage
	}
	err := b.tryCall("Runtime.evaluate", map[string]any{
		"expression":    "String(" + expression + ")",
		"awaitPromise":  true,
		"returnByValue": true,
	}, &answer)
	if err != nil {
		return "", err
	}
	if answer.ExceptionDetails != nil {
		return "", fmt.Errorf("evaluating %s threw an exception: %s", expression, answer.ExceptionDetails)
	}
	text, _ := answer.Result.Value.(string)
	return text, nil
}

// await waits until an expression is truthy.
func (b *browser) await(expression string) {
	b.t.Helper()
	b.awaitAs(expression, expression)
}

// awaitAs is like await, with a description for the failure. An error counts as false, because a
// navigation aborts an evaluation, and the new document lacks its elements and scripts at first.
func (b *browser) awaitAs(what, expression string) {
	b.t.Helper()
	var err error
	defer func() {
		if err != nil {
			b.t.Logf("the last poll failed: %v", err)
		}
	}()

	e2e.Eventually(b.t, what, func() bool {
		var value string
		value, err = b.tryEval("!!(" + expression + ")")
		return value == "true"
	})
}

// awaitText waits until the element is visible and contains the text.
func (b *browser) awaitText(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`[document.querySelector(%q)].some((e) => e?.checkVisibility() && e.innerText.includes(%q))`,
		selector, text))
}

// click waits until the element is visible, and clicks it.
func (b *browser) click(selector string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`[document.querySelector(%q)].some((e) => e?.checkVisibility() && !e.click())`, selector))
}

// picture saves a screenshot in the directory KLEEBLATT_PICTURES, if that is set, for reviewing
// changes to the page.
func (b *browser) picture(name string) {
	b.t.Helper()
	folder := os.Getenv("KLEEBLATT_PICTURES")
	if folder == "" {
		return
	}
	var shape struct {
		CSSContentSize struct{ Width, Height float64 }
	}
	b.call("Page.getLayoutMetrics", nil, &shape)
	clip := map[string]any{
		"x":      0,
		"y":      0,
		"width":  shape.CSSContentSize.Width,
		"height": shape.CSSContentSize.Height,
		"scale":  1,
	}
	var shot struct{ Data string }
	b.call("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true, "clip": clip}, &shot)
	data, err := base64.StdEncoding.DecodeString(shot.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(folder, name+".png"), data, 0o644)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}
