package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"kleeblatt/chaos/eval/report"
)

const reportUsage = `usage: kleeblatt-chaos report [--FLAG VALUE]… DIR

Generates tables and charts from the raw results in DIR, as an HTML report and a Markdown report. The chart and
the page with all figures are written next to the Markdown report.

`

// makeReport generates the HTML and Markdown reports.
func makeReport(args []string, out, stderr io.Writer) error {
	var htmlPath, markdownPath string
	flags := flag.NewFlagSet("report", flag.ContinueOnError)
	flags.StringVar(&htmlPath, "page", "", "`FILE` for the HTML report (default DIR/report.html)")
	flags.StringVar(&markdownPath, "text", "", "`FILE` for the Markdown report (default DIR/"+report.TextFile+")")
	if err := parseFlags(flags, args, reportUsage, out, stderr); err != nil {
		return err
	}
	if flags.NArg() != 1 {
		return usageError("report requires exactly one directory, after any flags")
	}
	return writeReport(flags.Arg(0), htmlPath, markdownPath, out)
}

func writeReport(dir, htmlPath, markdownPath string, out io.Writer) error {
	if htmlPath == "" {
		htmlPath = filepath.Join(dir, "report.html")
	}
	if markdownPath == "" {
		markdownPath = filepath.Join(dir, report.TextFile)
	}
	results, err := report.Load(dir)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if err := results.HTML(&b); err != nil {
		return err
	}
	if err := os.WriteFile(htmlPath, b.Bytes(), 0o644); err != nil {
		return err
	}
	for name, content := range results.Files() {
		path := filepath.Join(filepath.Dir(markdownPath), name)
		if name == report.TextFile {
			path = markdownPath
		}
		if err := os.WriteFile(path, content, 0o644); err != nil {
			return err
		}
	}
	_, err = fmt.Fprintf(out, "%s\n%s\n", htmlPath, markdownPath)
	return err
}
