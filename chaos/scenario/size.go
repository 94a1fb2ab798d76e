package scenario

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"runtime"

	"kleeblatt/cmd/release"
)

// sizes measures the binary and its container image. If the slim build is in
// the same directory, it measures that too and breaks down its size.
func sizes(_ context.Context, l *lab) error {
	for _, name := range []string{"", "slim "} {
		file := l.system.Path()
		if name != "" {
			file = filepath.Join(filepath.Dir(file), "kleeblatt-slim")
		}
		binary, err := os.ReadFile(file)
		if name != "" && os.IsNotExist(err) {
			continue
		}
		if err != nil {
			return err
		}
		l.figure(name+"binary", float64(len(binary)), "bytes", 1)
		if runtime.GOOS != "linux" {
			continue
		}
		var b bytes.Buffer
		made, err := release.Write(&b, [][]byte{binary}, release.Options{Name: "kleeblatt", Version: "0"})
		if err != nil {
			return err
		}
		l.figure(name+"image, uncompressed", float64(made[0].LayerUnpacked), "bytes", 1)
		l.figure(name+"image, as it is stored", float64(made[0].Stored()), "bytes", 1)
		if name == "" {
			continue
		}
		parts, err := sizeBreakdown(binary)
		if err != nil {
			return err
		}
		for _, p := range parts {
			l.figure(name+"binary: "+p.of, float64(p.bytes), "bytes", 1)
		}
	}
	return nil
}
