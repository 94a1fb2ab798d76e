package scenario

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"kleeblatt/internal/release"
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
		image, err := imageSize(binary)
		if err != nil {
			return err
		}
		l.figure(name+"image, uncompressed", float64(image.LayerUnpacked), "bytes", 1)
		l.figure(name+"image, as it is stored", float64(image.Stored()), "bytes", 1)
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

// imageSize returns the size of a binary's image as it is shipped, with the licences.
func imageSize(binary []byte) (release.Size, error) {
	modules, err := release.Modules(binary)
	if err != nil {
		return release.Size{}, err
	}
	licences, err := release.Licences(modules)
	if err != nil {
		return release.Size{}, fmt.Errorf(
			"cannot collect the licences, which needs Go and the source tree as the working directory: %w", err)
	}

	options := release.Options{Name: "kleeblatt", Version: "0"}
	made, err := release.WriteWithLicences(io.Discard, [][]byte{binary}, licences, options)
	if err != nil {
		return release.Size{}, err
	}
	return made[0], nil
}
