//go:build unix

package admin

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

func TestCronFindsSocketOfLoginSession(t *testing.T) {
	usual := loginRuntimeRoot
	loginRuntimeRoot = t.TempDir()
	t.Cleanup(func() { loginRuntimeRoot = usual })

	session := fmt.Sprintf("%s/%d", loginRuntimeRoot, os.Getuid())
	if err := os.Mkdir(session, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("XDG_RUNTIME_DIR", session)
	ofNode := socketFolders("", true)[0]

	t.Setenv("XDG_RUNTIME_DIR", "")
	if searched := SocketFolders(); !slices.Contains(searched, ofNode) {
		t.Errorf("a command searches %q, but the socket is in %s", searched, ofNode)
	}
}
