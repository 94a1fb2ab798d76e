package scenario

import (
	"os"
	"runtime"
	"testing"
)

// The parts add up to the size of the test binary, and include both kleeblatt's
// code and Go's.
func TestSizeBreakdown(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs an ELF binary")
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	binary, err := os.ReadFile(self)
	if err != nil {
		t.Fatal(err)
	}
	parts, err := sizeBreakdown(binary)
	if err != nil {
		t.Fatal(err)
	}
	var sum uint64
	for _, p := range parts {
		sum += p.bytes
		if p.bytes == 0 && (p.of == "code of this router" || p.of == "code of Go itself") {
			t.Errorf("no bytes attributed to %s", p.of)
		}
	}
	if sum != uint64(len(binary)) {
		t.Errorf("the binary has %d bytes, but its parts add up to %d", len(binary), sum)
	}
	if _, err := sizeBreakdown([]byte("#!/bin/sh")); err == nil {
		t.Error("a shell script was accepted as a Go binary")
	}
}
