package release

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"text/tabwriter"
)

const imageUsage = `usage: go run ./cmd/release image [--binary FILE]… [--out FILE] [--FLAG VALUE]…

Builds an OCI image archive from static Linux binaries of kleeblatt, one per architecture, without a
container engine. Run it in the source tree, where it finds the licences of the linked modules:

  go run ./cmd/release image --binary bin/linux-amd64/kleeblatt --binary bin/linux-arm64/kleeblatt
  podman load -i bin/kleeblatt.oci.tar       (or docker load, skopeo copy oci-archive:…)
  podman run -p 8080:8080 kleeblatt:VERSION --insecure

A container listens on all addresses, so it needs logins and a cluster key or, for a test, --insecure.
The archive is reproducible. Its file times come from SOURCE_DATE_EPOCH if that is set.

`

// ImageCommand builds a container image from binaries, and returns the exit status.
func ImageCommand(args []string, out, stderr io.Writer) int {
	var binaries []string
	var o Options
	var file string
	flags := flag.NewFlagSet("image", flag.ContinueOnError)
	flags.Func("binary",
		"static Linux binary `FILE` of kleeblatt; repeat for each architecture (default bin/kleeblatt)",
		func(v string) error {
			binaries = append(binaries, v)
			return nil
		})
	flags.StringVar(&file, "out", "bin/kleeblatt.oci.tar", "`FILE` to write")
	flags.StringVar(&o.Name, "name", "kleeblatt", "`NAME` of the image")
	flags.StringVar(&o.Version, "tag", defaultVersion, "`TAG` of the image")

	return runCommand(flags, args, imageUsage, out, stderr, func() (err error) {
		if flags.NArg() > 0 {
			return usageError{errors.New("image accepts no positional arguments")}
		}
		o.Time, err = timestamp()
		if err != nil {
			return err
		}
		if len(binaries) == 0 {
			binaries = []string{"bin/kleeblatt"}
		}
		return writeImage(binaries, file, o, out)
	})
}

func writeImage(binaries []string, file string, o Options, out io.Writer) error {
	contents, licences, err := readBinaries(binaries)
	if err != nil {
		return err
	}

	var b bytes.Buffer
	sizes, err := WriteWithLicences(&b, contents, licences, o)
	if err != nil {
		return err
	}
	if _, err := Read(bytes.NewReader(b.Bytes())); err != nil {
		return fmt.Errorf("the archive cannot be read back: %w", err)
	}
	archiveBytes := b.Len()
	if err := os.WriteFile(file, b.Bytes(), 0o644); err != nil {
		return err
	}
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "bytes\tbinary\tunpacked\tlayer\tmanifest\tconfig\tstored\t")
	for _, s := range sizes {
		fmt.Fprintf(t, "linux/%s\t%d\t%d\t%d\t%d\t%d\t%d\t\n",
			s.Arch, s.Binary, s.LayerUnpacked, s.Layer, s.Manifest, s.Config, s.Stored())
	}
	if err := t.Flush(); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%s: %s:%s, %d bytes\n", file, o.Name, o.Version, archiveBytes)
	return err
}
