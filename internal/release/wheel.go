package release

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

// Wheel packs the Python client in source, which is the directory transport/python, as a wheel. The
// package is pure Python, so a wheel is only a zip file with a few files of metadata, and a release
// needs no Python.
func Wheel(source fs.FS, o Options) (name string, packed []byte, err error) {
	return wheelWith(source, nil, o)
}

// wheelWith is [Wheel] with further files in the directory of the package.
func wheelWith(source fs.FS, extras []File, o Options) (name string, packed []byte, err error) {
	var files []File
	for _, f := range extras {
		files = append(files, File{"kleeblatt/" + f.Name, f.Mode, f.Text})
	}
	err = fs.WalkDir(source, "src", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || (path.Ext(name) != ".py" && path.Base(name) != "py.typed") {
			return err
		}
		text, err := fs.ReadFile(source, name)
		files = append(files, File{strings.TrimPrefix(name, "src/"), 0o644, text})
		return err
	})
	if err != nil {
		return "", nil, err
	}
	metadata, err := wheelMetadata(source, o)
	if err != nil {
		return "", nil, err
	}
	licence, err := fs.ReadFile(source, "LICENSE")
	if err != nil {
		return "", nil, err
	}
	distribution := o.Name + "-" + o.Version
	info := distribution + ".dist-info/"
	return packWheel(distribution, "any", o, append(files,
		File{info + "licenses/LICENSE", 0o644, licence},
		File{
			info + "entry_points.txt", 0o644, []byte("[pytest11]\nkleeblatt.pytest_plugin=kleeblatt.pytest_plugin\n\n"),
		},
		File{info + "METADATA", 0o644, metadata}))
}

// packWheel packs files as a wheel, and adds WHEEL and RECORD. platforms is "any", or platform tags
// with dots between them.
func packWheel(distribution, platforms string, o Options, files []File) (name string, packed []byte, err error) {
	info := distribution + ".dist-info/"
	wheel := fmt.Appendf(nil, "Wheel-Version: 1.0\nGenerator: kleeblatt\nRoot-Is-Purelib: %t\n", platforms == "any")
	for platform := range strings.SplitSeq(platforms, ".") {
		wheel = fmt.Appendf(wheel, "Tag: py3-none-%s\n", platform)
	}
	files = append(files, File{info + "WHEEL", 0o644, wheel})

	var record []byte
	for _, f := range files {
		digest := sha256.Sum256(f.Text)
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n",
			f.Name, base64.RawURLEncoding.EncodeToString(digest[:]), len(f.Text))
	}
	record = fmt.Appendf(record, "%sRECORD,,\n", info)
	files = append(files, File{info + "RECORD", 0o644, record})

	var b bytes.Buffer
	err = packZip(&b, "", files, o.Time)
	return distribution + "-py3-none-" + platforms + ".whl", b.Bytes(), err
}

// wheelMetadataFields maps the keys of pyproject.toml to the lines of METADATA. A list gives one
// line for each of its strings.
var wheelMetadataFields = []struct{ key, format string }{
	{"description", "Summary: %s\n"},
	{"requires-python", "Requires-Python: %s\n"},
	{"license", "License-Expression: %s\n"},
	{"license-files", "License-File: %s\n"},
	{"classifiers", "Classifier: %s\n"},
	{"dependencies", "Requires-Dist: %s\n"},
	{"cryptosign", "Requires-Dist: %s ; extra == \"cryptosign\"\n"},
}

var quotedStringPattern = regexp.MustCompile(`"([^"]*)"`)

// wheelMetadata returns the file METADATA. TestClientsPythonPackage compares it with that of the
// build backend.
func wheelMetadata(source fs.FS, o Options) ([]byte, error) {
	project, err := fs.ReadFile(source, "pyproject.toml")
	if err != nil {
		return nil, err
	}
	readme, err := fs.ReadFile(source, "README.md")
	if err != nil {
		return nil, err
	}
	metadata := fmt.Appendf(nil, "Metadata-Version: 2.4\nName: %s\nVersion: %s\n", o.Name, o.Version)
	for _, field := range wheelMetadataFields {
		line := regexp.MustCompile(`(?m)^` + field.key + ` = .*["\]]$`).Find(project)
		if line == nil {
			return nil, fmt.Errorf("pyproject.toml of the Python client must have %s on one line", field.key)
		}
		for _, value := range quotedStringPattern.FindAllSubmatch(line, -1) {
			metadata = fmt.Appendf(metadata, field.format, value[1])
		}
	}
	return fmt.Appendf(metadata, "Provides-Extra: cryptosign\nDescription-Content-Type: text/markdown\n\n%s", readme),
		nil
}
