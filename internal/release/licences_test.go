package release

import (
	"bytes"
	"debug/elf"
	"os"
	"slices"
	"strings"
	"testing"
)

// licenceMarks maps a phrase of each licence's text to its SPDX identifier.
var licenceMarks = map[string]string{
	"Permission is hereby granted, free of charge": "MIT",
	"Apache License":         "Apache-2.0",
	"Neither the name":       "BSD-3-Clause",
	"Mozilla Public License": "MPL-2.0",
}

func TestServerLicenceCoversTheLinkedModules(t *testing.T) {
	linked, err := commandOutput("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}",
		"kleeblatt/cmd/kleeblatt")
	if err != nil {
		t.Fatal(err)
	}
	texts, err := Licences(slices.Compact(slices.Sorted(strings.FieldsSeq(linked))))
	if err != nil {
		t.Fatal(err)
	}

	var found []string
	for _, part := range strings.Split(string(texts), "\n======== ")[1:] {
		title, _, _ := strings.Cut(part, "\n")
		if !strings.Contains(title, ": LICEN") && !strings.Contains(title, ": COPYING") {
			continue
		}

		known := len(found)
		for mark, id := range licenceMarks {
			if strings.Contains(strings.Join(strings.Fields(part), " "), mark) {
				found = append(found, id)
			}
		}
		if len(found) == known {
			t.Errorf("%s is an unknown licence: add it to serverLicence and licenceMarks", title)
		}
	}

	found = slices.Compact(slices.Sorted(slices.Values(found)))
	if declared := slices.Sorted(strings.SplitSeq(serverLicence, " AND ")); !slices.Equal(declared, found) {
		t.Errorf("the packages declare %q, but the binary has %q", declared, found)
	}
}

func TestEveryServerPackageDeclaresTheLicence(t *testing.T) {
	var image bytes.Buffer
	binaries := [][]byte{program(elf.EM_X86_64, false, "")}
	if _, err := WriteWithLicences(&image, binaries, []byte("terms"), options); err != nil {
		t.Fatal(err)
	}
	packages, err := ServerPackages(binaries[0], "linux-amd64", []byte("terms"), options)
	if err != nil {
		t.Fatal(err)
	}
	debian, err := os.ReadFile("../../cmd/release/deb/nfpm.yaml")
	if err != nil {
		t.Fatal(err)
	}

	for want, content := range map[string]string{
		`image.licenses":"` + serverLicence + `"`:     image.String(),
		"License-Expression: " + serverLicence + "\n": filesOf(t, ".zip", packages[0].Text),
		`"license":"` + serverLicence + `"`:           filesOf(t, packages[1].Name, packages[1].Text),
		"license: " + serverLicence + "\n":            string(debian),
	} {
		if !strings.Contains(content, want) {
			t.Errorf("a package lacks %q", want)
		}
	}

	images, err := Read(&image)
	if err != nil {
		t.Fatal(err)
	}
	if got := string(images[0].Files["LICENSES"]); got != "terms" {
		t.Errorf("the image has the licences %q, want the given text", got)
	}
}
