package release

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"debug/elf"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
)

// program returns the ELF header of a static Linux binary, followed by text. If interpreter is set,
// the binary is dynamically linked.
func program(machine elf.Machine, interpreter bool, text string) []byte {
	h := elf.Header64{
		Type: uint16(elf.ET_EXEC), Machine: uint16(machine), Version: uint32(elf.EV_CURRENT),
		Ehsize: 64, Phentsize: 56, Phoff: 64, Shentsize: 64,
	}
	copy(h.Ident[:], elf.ELFMAG)
	h.Ident[elf.EI_CLASS], h.Ident[elf.EI_DATA], h.Ident[elf.EI_VERSION] = byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB),
		byte(elf.EV_CURRENT)
	p := elf.Prog64{Type: uint32(elf.PT_LOAD)}
	if interpreter {
		p.Type = uint32(elf.PT_INTERP)
	}
	h.Phnum = 1
	var b bytes.Buffer
	binary.Write(&b, binary.LittleEndian, h)
	binary.Write(&b, binary.LittleEndian, p)
	b.WriteString(text)
	return b.Bytes()
}

var options = Options{Name: "kleeblatt", Version: "1.2", Time: time.Unix(1e9, 0)}

func TestWriteReadRoundTrip(t *testing.T) {
	amd := program(elf.EM_X86_64, false, "one")
	arm := program(elf.EM_AARCH64, false, "other")
	for _, binaries := range [][][]byte{{amd}, {arm}, {amd, arm}} {
		var b, again bytes.Buffer
		sizes, err := Write(&b, binaries, options)
		if err != nil {
			t.Fatal(err)
		}
		images, err := Read(bytes.NewReader(b.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		if len(images) != len(binaries) || len(sizes) != len(binaries) {
			t.Fatalf("%d binaries, %d images, %d sizes", len(binaries), len(images), len(sizes))
		}
		for i, img := range images {
			if img.Arch != sizes[i].Arch || img.User != "65534:65534" || !slices.Contains(img.Ports, "8080/tcp") {
				t.Errorf("read back the image %+v, want architecture %v, user 65534:65534 and port 8080/tcp",
					img, sizes[i].Arch)
			}
			if !bytes.Equal(img.Files["kleeblatt"], binaries[i]) {
				t.Errorf("%s: the binary changed in the round trip", img.Arch)
			}
			if _, ok := img.Files[strings.TrimPrefix(img.Entrypoint[0], "/")]; !ok {
				t.Errorf("%q is not in the image", img.Entrypoint[0])
			}
			if sizes[i].Binary != int64(len(binaries[i])) || sizes[i].Stored() <= sizes[i].Layer ||
				sizes[i].LayerUnpacked <= sizes[i].Binary {
				t.Errorf("sizes: %+v", sizes[i])
			}
		}
		Write(&again, binaries, options)
		if !bytes.Equal(b.Bytes(), again.Bytes()) {
			t.Error("writing the same images twice gave different archives")
		}
	}
}

// containerd finds an image only by its full name, and the image has no shell for a health check.
func TestImageHasFullNameAndHealthCheck(t *testing.T) {
	for name, want := range map[string]string{
		"kleeblatt":   `/library/kleeblatt:1.2"`,
		"a.example/b": `name":"a.example/b:1.2"`,
	} {
		var b bytes.Buffer
		if _, err := Write(&b, [][]byte{program(elf.EM_X86_64, false, "")}, Options{name, "1.2", options.Time}); err !=
			nil {
			t.Fatal(err)
		}
		for _, text := range []string{want, `"Healthcheck":{"Test":["CMD","/kleeblatt","status"]`} {
			if !strings.Contains(b.String(), text) {
				t.Errorf("the archive of %s lacks %s", name, text)
			}
		}
	}
}

// The image's node listens on all addresses, so it refuses to start until the user has configured
// its security.
func TestImageNodeConfig(t *testing.T) {
	var b bytes.Buffer
	if _, err := Write(&b, [][]byte{program(elf.EM_X86_64, false, "")}, options); err != nil {
		t.Fatal(err)
	}
	images, err := Read(&b)
	if err != nil {
		t.Fatal(err)
	}
	img, root := images[0], t.TempDir()
	words := slices.Clone(img.Entrypoint[2:]) // skips the program and "serve"
	file := words[1]
	words[1] = filepath.Join(root, "node.yaml")
	if err := os.WriteFile(words[1], img.Files[strings.TrimPrefix(file, "/")], 0o600); err != nil {
		t.Fatal(err)
	}
	if len(img.Cmd) != 1 {
		t.Fatalf("Heroku needs a command of one word, not %q", img.Cmd)
	}
	words = append(words, strings.Replace(img.Cmd[0], file, words[1], 1))
	words = append(words, "--data", filepath.Join(root, "data"))
	var problems config.Problems
	if _, err := config.Parse(words); !errors.As(err, &problems) {
		t.Errorf("the unsecured configuration was not rejected: %v", err)
	}
	c, err := config.Parse(append(words, "--insecure", "--name", "n1"))
	if err != nil {
		t.Fatal(err)
	}
	if c.Listen[0].Addr != "0.0.0.0:8080" || c.Gossip != "0.0.0.0:7946" || c.Link != "0.0.0.0:7947" || c.Name != "n1" {
		t.Errorf("%+v, gossip %s, link %s", c.Listen, c.Gossip, c.Link)
	}
	if _, ok := img.Files["data/"]; !ok {
		t.Error("the image has no data directory")
	}
}

// The archive has the manifest.json that Docker needs, and each image has the kleeblatt command in
// its PATH.
func TestDockerLoadsAndRuns(t *testing.T) {
	var b bytes.Buffer
	if _, err := Write(&b, [][]byte{program(elf.EM_X86_64, false, ""), program(elf.EM_ARM, false, "")}, options); err !=
		nil {
		t.Fatal(err)
	}
	files, err := readTarFiles(&b)
	if err != nil {
		t.Fatal(err)
	}
	var images []dockerImage
	if err := decodeStrictJSON(files[dockerManifestFile], &images); err != nil {
		t.Fatalf("cannot decode the archive's %s: %v", dockerManifestFile, err)
	}
	tags := map[string]string{}
	for _, img := range images {
		var c imageConfig
		if err := decodeStrictJSON(files[img.Config], &c); err != nil {
			t.Fatal(err)
		}
		tags[c.Architecture] = strings.Join(img.RepoTags, " ")
		zip, err := gzip.NewReader(bytes.NewReader(files[img.Layers[0]]))
		if err != nil {
			t.Fatal(err)
		}
		command := strings.TrimPrefix(strings.Join(c.Config.Env, ""), "PATH=/") + "/kleeblatt"
		target := ""
		for layer := tar.NewReader(zip); target == ""; {
			h, err := layer.Next()
			if err != nil {
				t.Fatalf("%s is not in the image: %v", command, err)
			}
			if h.Name == command {
				target = path.Join("/", path.Dir(command), h.Linkname)
			}
		}
		if target != c.Config.Entrypoint[0] {
			t.Errorf("%s resolves to %s", command, target)
		}
	}
	if tags["amd64"] != "kleeblatt:1.2 kleeblatt:1.2-amd64" || tags["arm"] != "kleeblatt:1.2-arm" {
		t.Errorf("tags: %q", tags)
	}
}

func TestWriteRejectsInvalidBinaries(t *testing.T) {
	amd := program(elf.EM_X86_64, false, "")
	for name, binaries := range map[string][][]byte{
		"none":            {},
		"a script":        {[]byte("#!/bin/sh\n")},
		"dynamic":         {program(elf.EM_X86_64, true, "")},
		"other processor": {program(elf.EM_SPARCV9, false, "")},
		"one twice":       {amd, amd},
	} {
		if _, err := Write(io.Discard, binaries, options); err == nil {
			t.Errorf("%s: taken", name)
		}
	}
}

// Read detects every change to a blob, the index or the layout file.
func TestBrokenArchive(t *testing.T) {
	var b bytes.Buffer
	if _, err := Write(&b, [][]byte{program(elf.EM_X86_64, false, "text")}, options); err != nil {
		t.Fatal(err)
	}
	files, err := readTarFiles(&b)
	if err != nil {
		t.Fatal(err)
	}
	names := []string{layoutFile, indexFile}
	for name := range files {
		if strings.HasPrefix(name, blobDir) {
			names = append(names, name)
		}
	}
	if len(names) != 5 {
		t.Errorf("the layout consists of %q", names)
	}
	for _, name := range names {
		for what, change := range map[string]func(archiveFiles){
			"missing": func(c archiveFiles) { delete(c, name) },
			"empty":   func(c archiveFiles) { c[name] = nil },
			"changed": func(c archiveFiles) {
				c[name] = bytes.Replace(c[name], []byte("1"), []byte("0"), 1)
				c[name][len(c[name])/2] ^= 1
			},
			"longer": func(c archiveFiles) { c[name] = append([]byte{'{'}, c[name]...) },
		} {
			broken := archiveFiles{}
			for k, v := range files {
				broken[k] = slices.Clone(v)
			}
			change(broken)
			if _, err := Read(pack(t, broken)); err == nil {
				t.Errorf("%s %s: not detected", name, what)
			}
		}
	}
}

func pack(t *testing.T, c archiveFiles) io.Reader {
	t.Helper()
	var b bytes.Buffer
	a := archive{tarWriter: tar.NewWriter(&b), modTime: time.Unix(0, 0)}
	for name, text := range c {
		a.addFile(name, text)
	}
	if err := errors.Join(a.err, a.tarWriter.Close()); err != nil {
		t.Fatal(err)
	}
	return &b
}
