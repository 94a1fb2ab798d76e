package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"
)

// maxArchiveBytes limits the memory that Read allocates for a corrupt archive. Every valid release
// archive is smaller.
const maxArchiveBytes = 1 << 30

// Image is one platform's image, as returned by Read.
type Image struct {
	Arch       string
	User       string // the user that the container runs as
	Entrypoint []string
	Cmd        []string          // the arguments that follow the entry point by default
	Ports      []string          // the exposed ports
	Files      map[string][]byte // the layer's files; a directory's name ends with a slash
}

// Read parses an image archive and validates it against the OCI image specification: the layout,
// media types, digests and sizes of all blobs, the digest of the unpacked layer, paths and
// platforms. It ignores manifest.json, which is not part of the layout. The result does not
// reference r.
func Read(r io.Reader) ([]Image, error) {
	files, err := readTarFiles(io.LimitReader(r, maxArchiveBytes))
	if err != nil {
		return nil, err
	}
	var l imageLayout
	if err := decodeStrictJSON(files[layoutFile], &l); err != nil || l.Version != layoutVersion {
		return nil, fmt.Errorf("%s: version %q, %v", layoutFile, l.Version, err)
	}
	var top imageIndex
	if err := decodeStrictJSON(files[indexFile], &top); err != nil {
		return nil, fmt.Errorf("%s: %w", indexFile, err)
	}
	return files.readIndex(top, 0)
}

type archiveFiles map[string][]byte

// readIndex returns the images that an OCI image index lists. The index may contain one level of
// nested indexes.
func (f archiveFiles) readIndex(x imageIndex, depth int) ([]Image, error) {
	if x.SchemaVersion != 2 || x.MediaType != mediaTypeIndex || len(x.Manifests) == 0 || depth > 1 {
		return nil, fmt.Errorf("no index of images: schema %d, %s, %d manifests",
			x.SchemaVersion, x.MediaType, len(x.Manifests))
	}
	var images []Image
	for _, d := range x.Manifests {
		b, err := f.verifiedBlob(d)
		if err != nil {
			return nil, err
		}
		if d.MediaType == mediaTypeIndex {
			var nested imageIndex
			if err := decodeStrictJSON(b, &nested); err != nil {
				return nil, err
			}
			nestedImages, err := f.readIndex(nested, depth+1)
			if err != nil {
				return nil, err
			}
			images = append(images, nestedImages...)
			continue
		}
		one, err := f.readImage(d, b)
		if err != nil {
			return nil, err
		}
		images = append(images, one)
	}
	return images, nil
}

func (f archiveFiles) readImage(d descriptor, b []byte) (Image, error) {
	var m manifest
	if err := decodeStrictJSON(b, &m); err != nil {
		return Image{}, err
	}
	if d.MediaType != mediaTypeManifest || m.MediaType != mediaTypeManifest || m.SchemaVersion != 2 ||
		m.Config.MediaType != mediaTypeConfig {
		return Image{}, fmt.Errorf("no manifest: %s, %s, config %s", d.MediaType, m.MediaType, m.Config.MediaType)
	}
	b, err := f.verifiedBlob(m.Config)
	if err != nil {
		return Image{}, err
	}
	var k imageConfig
	if err := decodeStrictJSON(b, &k); err != nil {
		return Image{}, err
	}
	switch {
	case d.Platform == nil || *d.Platform != k.platform:
		return Image{}, fmt.Errorf("platform %v, but the configuration is for %v", d.Platform, k.platform)
	case k.RootFS.Type != "layers" || len(k.RootFS.DiffIDs) != len(m.Layers) || len(k.History) != len(m.Layers):
		return Image{}, fmt.Errorf("%d layers, %d digests, %d steps of history",
			len(m.Layers), len(k.RootFS.DiffIDs), len(k.History))
	}
	img := Image{
		Arch: k.Architecture, User: k.Config.User, Entrypoint: k.Config.Entrypoint, Cmd: k.Config.Cmd,
		Files: map[string][]byte{},
	}
	for p := range k.Config.ExposedPorts {
		img.Ports = append(img.Ports, p)
	}
	for i, l := range m.Layers {
		files, err := f.readLayer(l, k.RootFS.DiffIDs[i])
		if err != nil {
			return Image{}, err
		}
		for name, b := range files {
			img.Files[name] = b
		}
	}
	return img, nil
}

func (f archiveFiles) readLayer(d descriptor, diffID string) (archiveFiles, error) {
	packed, err := f.verifiedBlob(d)
	if err != nil {
		return nil, err
	}
	if d.MediaType != mediaTypeLayer {
		return nil, fmt.Errorf("a layer of type %s", d.MediaType)
	}
	zip, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(zip, maxArchiveBytes))
	if err != nil {
		return nil, err
	}
	if got := digestOf(b); got != diffID {
		return nil, fmt.Errorf("the unpacked layer is %s, the configuration says %s", got, diffID)
	}
	return readTarFiles(bytes.NewReader(b))
}

var digestPattern = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// verifiedBlob returns the content that d describes, after verifying its size and digest.
func (f archiveFiles) verifiedBlob(d descriptor) ([]byte, error) {
	if !digestPattern.MatchString(d.Digest) {
		return nil, fmt.Errorf("%q is no digest", d.Digest)
	}
	b, ok := f[blobPath(d.Digest)]
	switch {
	case !ok:
		return nil, fmt.Errorf("there is no blob %s", d.Digest)
	case int64(len(b)) != d.Size || digestOf(b) != d.Digest:
		return nil,
			fmt.Errorf("blob %s has %d bytes and digest %s, want %d bytes", d.Digest, len(b), digestOf(b), d.Size)
	}
	return b, nil
}

// readTarFiles reads all files of a tar archive into memory.
func readTarFiles(r io.Reader) (archiveFiles, error) {
	files := archiveFiles{}
	for t := tar.NewReader(r); ; {
		h, err := t.Next()
		if err == io.EOF {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		if clean := path.Clean("/" + h.Name); clean[1:] != strings.TrimSuffix(h.Name, "/") || files[h.Name] != nil {
			return nil, fmt.Errorf("%q is a path twice or none of a layer", h.Name)
		}
		b, err := io.ReadAll(t)
		if err != nil {
			return nil, err
		}
		files[h.Name] = b
	}
}

// decodeStrictJSON decodes one JSON value, and rejects unknown fields.
func decodeStrictJSON(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	return d.Decode(v)
}
