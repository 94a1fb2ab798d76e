package release

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"
)

// File is a file in a release archive.
type File struct {
	Name string
	Mode fs.FileMode
	// Text is the content of the file, which may be binary.
	Text []byte
}

// Platform returns the GOOS and GOARCH of a binary, such as "linux-amd64".
func Platform(binary []byte) (string, error) {
	info, err := buildinfo.Read(bytes.NewReader(binary))
	if err != nil {
		return "", err
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	if settings["GOOS"] == "" || settings["GOARCH"] == "" {
		return "", errors.New("the binary has no GOOS or GOARCH in its build information")
	}
	return settings["GOOS"] + "-" + settings["GOARCH"], nil
}

// Bundle packs the binary and its accompanying files into one top-level directory of an archive: a
// zip file for Windows, and a tar.gz file otherwise. The result is reproducible.
func Bundle(binary []byte, platform string, extraFiles []File, o Options) (name string, packed []byte, err error) {
	folder := fmt.Sprintf("%s-%s-%s", o.Name, o.Version, platform)
	program := o.Name
	extension := ".tar.gz"
	pack := packTar
	if strings.HasPrefix(platform, "windows-") {
		program = o.Name + ".exe"
		extension = ".zip"
		pack = packZip
	}
	var b bytes.Buffer
	err = pack(&b, folder+"/", append([]File{{program, 0o755, binary}}, extraFiles...), o.Time)
	return folder + extension, b.Bytes(), err
}

func packTar(w io.Writer, folder string, files []File, modTime time.Time) error {
	return packTarAtLevel(w, folder, files, modTime, gzip.BestCompression)
}

func packTarAtLevel(w io.Writer, folder string, files []File, modTime time.Time, level int) error {
	packed, err := gzip.NewWriterLevel(w, level)
	if err != nil {
		return err
	}
	a := archive{tarWriter: tar.NewWriter(packed), modTime: modTime}
	a.addFolder(folder, 0o755, 0)
	for _, f := range files {
		a.addEntry(&tar.Header{Name: folder + f.Name, Mode: int64(f.Mode)}, f.Text)
	}
	return errors.Join(a.err, a.tarWriter.Close(), packed.Close())
}

func packZip(w io.Writer, folder string, files []File, modTime time.Time) error {
	z := zip.NewWriter(w)
	for _, f := range files {
		h := zip.FileHeader{Name: folder + f.Name, Method: zip.Deflate, Modified: modTime}
		h.SetMode(f.Mode)
		entryWriter, err := z.CreateHeader(&h)
		if err != nil {
			return err
		}
		if _, err := entryWriter.Write(f.Text); err != nil {
			return err
		}
	}
	return z.Close()
}
