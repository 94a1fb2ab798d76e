package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"io/fs"
	"strings"
)

// ClientPackages returns the wheel and the npm package of the clients, each with the application
// guides. source is the root of the source tree, and served is the npm package that nodes serve,
// which has only the code.
func ClientPackages(source fs.FS, served []byte, o Options) ([]File, error) {
	guides, err := applicationGuides(source, o.Version)
	if err != nil {
		return nil, err
	}
	python, err := fs.Sub(source, "transport/python")
	if err != nil {
		return nil, err
	}
	wheelName, wheel, err := wheelWith(python, guides, o)
	if err != nil {
		return nil, err
	}
	npm, err := npmPackageWith(source, served, guides, o)
	return []File{{wheelName, 0o644, wheel}, {o.Name + ".tgz", 0o644, npm}}, err
}

// npmPackageWith adds a README, the licence and the guides to the served package.
func npmPackageWith(source fs.FS, served []byte, guides []File, o Options) ([]byte, error) {
	files, err := unpackNPM(served)
	if err != nil {
		return nil, fmt.Errorf("the client's npm package: %w", err)
	}
	readme, err := fs.ReadFile(source, "transport/js/README.md")
	if err != nil {
		return nil, err
	}
	licence, err := fs.ReadFile(source, "LICENSE")
	if err != nil {
		return nil, err
	}
	readme = bytes.ReplaceAll(readme, []byte("](../../docs/"), []byte("](docs/"))
	files = append(files, File{"README.md", 0o644, readme}, File{"LICENSE", 0o644, licence})
	var b bytes.Buffer
	err = packTarAtLevel(&b, "package/", append(files, guides...), o.Time, gzip.BestCompression)
	return b.Bytes(), err
}

func unpackNPM(packed []byte) ([]File, error) {
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	var files []File
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		if h.Typeflag == tar.TypeReg {
			files = append(files, File{strings.TrimPrefix(h.Name, "package/"), fs.FileMode(h.Mode), text})
		}
	}
}
