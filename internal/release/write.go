package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/buildinfo"
	"debug/elf"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
)

// nodeYAML is the node's configuration file in the container image.
//
//go:embed node.yaml
var nodeYAML []byte

const (
	binaryPath   = "kleeblatt"
	licencesPath = "LICENSES"
	// imageBinDir is the image's PATH. It holds a symbolic link to the binary.
	imageBinDir = "usr/local/bin"
	configPath  = "etc/kleeblatt/node.yaml"
	dataPath    = "data"
	// unprivilegedUserID is the ID of the standard unprivileged user and group on all common
	// systems. It is numeric because the image has no passwd file.
	unprivilegedUserID = 65534
)

// Options holds the name and version of an image or archive, and the timestamp of all its files.
type Options struct {
	Name    string // the repository name of the image, such as "kleeblatt"
	Version string // the release's version, which is also the image's tag
	Time    time.Time
}

// Size holds the sizes of one image of an archive, in bytes.
type Size struct {
	Arch                 string
	Binary               int64
	Layer, LayerUnpacked int64 // the compressed and the uncompressed size of the image's layer
	// Manifest and Config are the sizes of the image's OCI manifest and configuration.
	Manifest, Config int64
}

// Stored returns the number of bytes that the image takes in a registry.
func (s Size) Stored() int64 { return s.Layer + s.Manifest + s.Config }

// Write is like [WriteWithLicences], for images that are not distributed.
func Write(w io.Writer, binaries [][]byte, o Options) ([]Size, error) {
	return WriteWithLicences(w, binaries, nil, o)
}

// WriteWithLicences writes an archive with one image for each binary's architecture. The binaries
// must be statically linked, and have different architectures. Each image has the result of
// [Licences] in /LICENSES.
func WriteWithLicences(w io.Writer, binaries [][]byte, licences []byte, o Options) ([]Size, error) {
	if len(binaries) == 0 {
		return nil, errors.New("no binary to make an image of")
	}
	// containerd stores the name as it is, but Docker and the kubelet look it up with the default
	// registry and namespace.
	fullName, err := reference.ParseNormalizedNamed(o.Name + ":" + o.Version)
	if err != nil {
		return nil, fmt.Errorf("%s:%s is not a valid name and tag of an image: %w", o.Name, o.Version, err)
	}
	a := archive{tarWriter: tar.NewWriter(w), modTime: o.Time.UTC().Truncate(time.Second)}
	var sizes []Size
	var manifests []descriptor
	dockerImages := make([]dockerImage, len(binaries))
	for i, b := range binaries {
		arch, err := archOf(b)
		if err != nil {
			return nil, err
		}
		for _, s := range sizes {
			if s.Arch == arch {
				return nil, fmt.Errorf("two binaries for %s", arch)
			}
		}
		d, size, err := a.addImage(b, licences, arch, o, &dockerImages[i])
		if err != nil {
			return nil, err
		}
		// Docker's format has no platforms, so the plain tag refers to the first binary. If there
		// are several, each also gets a tag with its architecture.
		if i == 0 {
			dockerImages[i].RepoTags = []string{o.Name + ":" + o.Version}
		}
		if len(binaries) > 1 {
			dockerImages[i].RepoTags = append(dockerImages[i].RepoTags, o.Name+":"+o.Version+"-"+arch)
		}
		manifests = append(manifests, d)
		sizes = append(sizes, size)
	}
	top := manifests[0]
	if len(manifests) > 1 {
		top, err = a.addJSON(mediaTypeIndex, imageIndex{2, mediaTypeIndex, manifests})
		if err != nil {
			return nil, err
		}
	}
	top.Annotations = map[string]string{annotationImageTag: o.Version, annotationImageName: fullName.String()}
	a.addFile(layoutFile, mustMarshalJSON(imageLayout{layoutVersion}))
	a.addFile(indexFile, mustMarshalJSON(imageIndex{2, mediaTypeIndex, []descriptor{top}}))
	a.addFile(dockerManifestFile, mustMarshalJSON(dockerImages))
	return sizes, errors.Join(a.err, a.tarWriter.Close())
}

// archOf returns the OCI name of a static Linux binary's architecture.
func archOf(binary []byte) (string, error) {
	f, err := elf.NewFile(bytes.NewReader(binary))
	if err != nil {
		return "", fmt.Errorf("no Linux binary: %w", err)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP {
			return "", errors.New("the binary is dynamically linked; build it with CGO_ENABLED=0")
		}
	}
	switch f.Machine {
	case elf.EM_X86_64:
		return "amd64", nil
	case elf.EM_AARCH64:
		return "arm64", nil
	case elf.EM_ARM:
		return "arm", nil
	}
	return "", fmt.Errorf("no image for %v", f.Machine)
}

// archive is a tar file that is being written. After the first error, further writes do nothing.
type archive struct {
	tarWriter *tar.Writer
	modTime   time.Time
	err       error
}

func (a *archive) addImage(
	binary, licences []byte,
	arch string,
	o Options,
	docker *dockerImage,
) (descriptor, Size, error) {
	unpacked, err := a.buildLayer(binary, licences)
	if err != nil {
		return descriptor{}, Size{}, err
	}
	var packed bytes.Buffer
	zip, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err == nil {
		_, err = zip.Write(unpacked)
		err = errors.Join(err, zip.Close())
	}
	if err != nil {
		return descriptor{}, Size{}, err
	}
	layer := a.addBlob(mediaTypeLayer, packed.Bytes())
	on := platform{Architecture: arch, OS: "linux"}
	if arch == "arm" {
		on.Variant = "v7" // Go's default when cross-compiling; these CPUs also run binaries for older variants
	}
	config, err := a.addJSON(mediaTypeConfig, imageConfig{
		Created: a.modTime, platform: on,
		Config:  containerConfig(o, healthCheckFor(binary)),
		RootFS:  rootFS{"layers", []string{digestOf(unpacked)}},
		History: []layerHistory{{a.modTime, "make image"}},
	})
	if err != nil {
		return descriptor{}, Size{}, err
	}
	d, err := a.addJSON(mediaTypeManifest, manifest{2, mediaTypeManifest, config, []descriptor{layer}})
	d.Platform = &on
	docker.Config, docker.Layers = blobPath(config.Digest), []string{blobPath(layer.Digest)}
	return d, Size{
		Arch: arch, Binary: int64(len(binary)), Layer: layer.Size, LayerUnpacked: int64(len(unpacked)),
		Manifest: d.Size, Config: config.Size,
	}, err
}

// containerConfig returns the image's runtime configuration. The entry point includes --config, so
// arguments after the image name are options of serve, and a second --config overrides the first.
//
// Heroku refuses an image without a command, so the command repeats that option. It is one word,
// because Heroku has passed a whole command as a single argument.
func containerConfig(o Options, health *healthCheck) ociContainerConfig {
	return ociContainerConfig{
		User:         fmt.Sprintf("%d:%d", unprivilegedUserID, unprivilegedUserID),
		ExposedPorts: map[string]struct{}{"8080/tcp": {}, "7946/tcp": {}, "7946/udp": {}, "7947/tcp": {}},
		Env:          []string{"PATH=/" + imageBinDir},
		Entrypoint:   []string{"/" + binaryPath, "serve", "--config", "/" + configPath},
		Cmd:          []string{"--config=/" + configPath},
		Volumes:      map[string]struct{}{"/" + dataPath: {}},
		WorkingDir:   "/" + dataPath,
		Labels: map[string]string{
			"org.opencontainers.image.title":    "kleeblatt",
			"org.opencontainers.image.version":  o.Version,
			"org.opencontainers.image.licenses": serverLicence,
		},
		StopSignal:  "SIGTERM",
		Healthcheck: health,
	}
}

// healthCheckFor returns a health check that needs no shell, or nil for the slim build, which has
// no status command.
func healthCheckFor(binary []byte) *healthCheck {
	if info, err := buildinfo.Read(bytes.NewReader(binary)); err == nil {
		for _, s := range info.Settings {
			if s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "slim") {
				return nil
			}
		}
	}
	return &healthCheck{
		Test:     []string{"CMD", "/" + binaryPath, "status"},
		Interval: 30 * time.Second,
		Timeout:  10 * time.Second,
		// a node is not ready while it waits for its seeds, loads its store and fetches its
		// histories
		StartPeriod: 5 * time.Minute,
		Retries:     3,
	}
}

// buildLayer returns the image's file system as a tar archive.
func (a *archive) buildLayer(binary, licences []byte) ([]byte, error) {
	var b bytes.Buffer
	l := archive{tarWriter: tar.NewWriter(&b), modTime: a.modTime}
	if licences != nil {
		l.addFile(licencesPath, licences)
	}
	l.addFolder(dataPath+"/", 0o700, unprivilegedUserID)
	l.addFolder("etc/", 0o755, 0)
	l.addFolder("etc/kleeblatt/", 0o755, 0)
	l.addEntry(&tar.Header{Name: configPath, Mode: 0o644}, nodeYAML)
	l.addEntry(&tar.Header{Name: binaryPath, Mode: 0o755}, binary)
	for _, folder := range []string{"usr/", "usr/local/", imageBinDir + "/"} {
		l.addFolder(folder, 0o755, 0)
	}
	l.addEntry(&tar.Header{
		Name:     imageBinDir + "/" + binaryPath,
		Typeflag: tar.TypeSymlink,
		Linkname: "../../../" + binaryPath,
		Mode:     0o777,
	}, nil)
	err := errors.Join(l.err, l.tarWriter.Close())
	return b.Bytes(), err
}

func (a *archive) addFolder(name string, mode int64, owner int) {
	a.addEntry(&tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: mode, Uid: owner, Gid: owner}, nil)
}

func (a *archive) addFile(name string, b []byte) { a.addEntry(&tar.Header{Name: name, Mode: 0o644}, b) }

func (a *archive) addEntry(h *tar.Header, b []byte) {
	if a.err != nil {
		return
	}
	h.Size = int64(len(b))
	h.ModTime = a.modTime
	h.Format = tar.FormatUSTAR
	a.err = a.tarWriter.WriteHeader(h)
	if a.err == nil {
		_, a.err = a.tarWriter.Write(b)
	}
}

// addBlob adds b to the archive as a file that is named after its digest, and returns the blob's
// descriptor.
func (a *archive) addBlob(mediaType string, b []byte) descriptor {
	d := descriptor{MediaType: mediaType, Digest: digestOf(b), Size: int64(len(b))}
	a.addFile(blobPath(d.Digest), b)
	return d
}

func (a *archive) addJSON(mediaType string, v any) (descriptor, error) {
	d := a.addBlob(mediaType, mustMarshalJSON(v))
	return d, a.err
}

// mustMarshalJSON encodes v as JSON. It panics on an error, which cannot occur for the types of
// this package.
func mustMarshalJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("a type of the image specification cannot be written: " + err.Error())
	}
	return b
}

func digestOf(b []byte) string {
	hash := sha256.Sum256(b)
	return digestPrefix + hex.EncodeToString(hash[:])
}

const digestPrefix = "sha256:"

func blobPath(digest string) string { return blobDir + digest[len(digestPrefix):] }
