package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"text/tabwriter"
	"time"

	"kleeblatt/cmd/release"
)

const imageUsage = `usage: kleeblatt-chaos image [--binary FILE]… [--out FILE] [--FLAG VALUE]…

Builds an OCI image archive from static Linux binaries of kleeblatt, one per architecture, without a
container engine. Run it in the source tree, where it finds the licences of the linked modules:

  kleeblatt-chaos image --binary bin/linux-amd64/kleeblatt --binary bin/linux-arm64/kleeblatt --out bin/kleeblatt.oci.tar
  podman load -i bin/kleeblatt.oci.tar       (or docker load, skopeo copy oci-archive:…)
  podman run -p 8080:8080 kleeblatt:VERSION --insecure

A container listens on all addresses, so it needs logins and a cluster key or, for a test, --insecure.
The archive is reproducible. Its file times come from SOURCE_DATE_EPOCH if that is set.

`

// runImageCommand builds a container image from binaries.
func runImageCommand(args []string, out, stderr io.Writer) error {
	var binaries []string
	var o release.Options
	var file string
	flags := flag.NewFlagSet("image", flag.ContinueOnError)
	flags.Func("binary",
		"static Linux binary `FILE` of kleeblatt; repeat for each architecture (default the one next to this program)",
		func(v string) error {
			binaries = append(binaries, v)
			return nil
		})
	flags.StringVar(&file, "out", "bin/kleeblatt.oci.tar", "`FILE` to write")
	flags.StringVar(&o.Name, "name", "kleeblatt", "`NAME` of the image")
	flags.StringVar(&o.Version, "tag", version, "`TAG` of the image")
	if err := parseFlags(flags, args, imageUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() > 0 {
		return usageError("image accepts no positional arguments")
	}
	var err error
	o.Time, err = releaseTimestamp()
	if err != nil {
		return exitError{exitStatusUsage, err}
	}
	if len(binaries) == 0 {
		binaries = []string{pathBesideExecutable("kleeblatt")}
	}
	return writeImage(binaries, file, o, out)
}

// releaseTimestamp returns the timestamp for all files of a release: SOURCE_DATE_EPOCH if it is
// set, and otherwise the Unix epoch.
func releaseTimestamp() (time.Time, error) {
	s := os.Getenv("SOURCE_DATE_EPOCH")
	if s == "" {
		return time.Unix(0, 0), nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("SOURCE_DATE_EPOCH must be a number of seconds: %q", s)
	}
	return time.Unix(n, 0), nil
}

func writeImage(binaries []string, file string, o release.Options, out io.Writer) error {
	contents, licences, err := readBinaries(binaries)
	if err != nil {
		return err
	}

	var b bytes.Buffer
	sizes, err := release.WriteWithLicences(&b, contents, licences, o)
	if err != nil {
		return err
	}
	if _, err := release.Read(bytes.NewReader(b.Bytes())); err != nil {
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
