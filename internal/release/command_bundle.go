package release

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"kleeblatt/transport/js"
)

const bundleUsage = `usage: go run ./cmd/release bundle --with FOLDER --out FOLDER BINARY…

Packs each kleeblatt binary into an archive, together with the files in --with. It first writes the manual (docs/)
and the licences of all linked modules (LICENSES) into that folder. It also writes wheels and npm packages of each
binary and of the clients to --out. Run it in the root of the source tree, as make release does.

`

// BundleCommand builds the archives and packages of a release, and returns the exit status.
func BundleCommand(args []string, out, stderr io.Writer) int {
	o := Options{Name: "kleeblatt"}
	flags := flag.NewFlagSet("bundle", flag.ContinueOnError)
	extrasDir := flags.String("with", "", "`FOLDER` of the files that go into each archive")
	outDir := flags.String("out", "", "`FOLDER` to write the archives to")
	flags.StringVar(&o.Version, "tag", defaultVersion, "`VERSION` in the names of the archives")

	return runCommand(flags, args, bundleUsage, out, stderr, func() (err error) {
		if *extrasDir == "" || *outDir == "" || flags.NArg() == 0 {
			return usageError{errors.New("bundle needs --with, --out and a binary")}
		}
		o.Time, err = timestamp()
		if err != nil {
			return err
		}
		return writeBundles(flags.Args(), *extrasDir, *outDir, o, out)
	})
}

func writeBundles(files []string, extrasDir, outDir string, o Options, out io.Writer) error {
	binaries, licences, err := readBinaries(files)
	if err != nil {
		return err
	}
	extraFiles, err := writeLicencesAndManual(extrasDir, licences)
	if err != nil {
		return err
	}
	clients, err := ClientPackages(os.DirFS("."), js.Package(), o)
	if err != nil {
		return err
	}
	for _, f := range clients {
		if err := os.WriteFile(filepath.Join(outDir, f.Name), f.Text, f.Mode); err != nil {
			return err
		}
	}
	for i, b := range binaries {
		platform, err := Platform(b)
		if err != nil {
			return fmt.Errorf("%s: %w", files[i], err)
		}
		name, packed, err := Bundle(b, platform, extraFiles, o)
		if err != nil {
			return err
		}
		packages, err := ServerPackages(b, platform, licences, o)
		if err != nil {
			return err
		}
		for _, f := range append(packages, File{Name: name, Mode: 0o644, Text: packed}) {
			if err := os.WriteFile(filepath.Join(outDir, f.Name), f.Text, f.Mode); err != nil {
				return err
			}
		}
		fmt.Fprintf(out, "%s: the binary has %d bytes, the archive %d\n", name, len(b), len(packed))
	}
	return nil
}

// readBinaries returns the contents of the files, and the licences of all modules that they link.
func readBinaries(files []string) (binaries [][]byte, licences []byte, err error) {
	var modules []string
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			return nil, nil, err
		}
		linkedModules, err := Modules(b)
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}

		binaries = append(binaries, b)
		for _, m := range linkedModules {
			if !slices.Contains(modules, m) {
				modules = append(modules, m)
			}
		}
	}

	licences, err = Licences(modules)
	if err != nil {
		return nil, nil,
			fmt.Errorf("cannot collect the licences, which needs Go and the source tree as the working directory: %w",
				err)
	}
	return binaries, licences, nil
}

// writeLicencesAndManual writes the licences and the manual into folder. It returns all files in
// folder, including those that were there before.
func writeLicencesAndManual(folder string, licences []byte) (files []File, err error) {
	if err := os.WriteFile(filepath.Join(folder, "LICENSES"), licences, 0o644); err != nil {
		return nil, err
	}
	manual, err := Manual(os.DirFS("."))
	if err != nil {
		return nil, err
	}
	for _, f := range manual {
		name := filepath.Join(folder, "docs", f.Name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return nil, err
		}
		if err := os.WriteFile(name, f.Text, f.Mode); err != nil {
			return nil, err
		}
	}
	tree := os.DirFS(folder)
	err = fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		files = append(files, File{Name: name, Mode: 0o644, Text: text})
		return err
	})
	return files, err
}
