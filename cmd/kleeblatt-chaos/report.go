package main

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"kleeblatt/chaos/eval/report"
)

const reportUsage = `usage: kleeblatt-chaos report DIR

Reports on all raw results in DIR, also those of earlier evaluate commands. It prints the main figures, and writes
the report, the CSV file and the charts into DIR.
`

func makeReport(args []string, out, stderr io.Writer) error {
	flags := flag.NewFlagSet("report", flag.ContinueOnError)
	if err := parseFlags(flags, args, reportUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() != 1 {
		return usageError("report requires exactly one directory")
	}

	book, err := report.Load(flags.Arg(0))
	if err != nil {
		return err
	}
	return writeReport(book, flags.Arg(0), out)
}

// writeReport prints the main figures, and writes the report's files into dir.
func writeReport(book *report.Book, dir string, out io.Writer) error {
	files, err := book.Files()
	if err != nil {
		return err
	}
	if err := book.Print(out); err != nil {
		return err
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	fmt.Fprintln(out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, files[name], 0o644); err != nil {
			return err
		}
		fmt.Fprintln(out, path)
	}
	return nil
}
