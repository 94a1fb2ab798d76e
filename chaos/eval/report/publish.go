package report

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"

	jetstream "kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/chaos/lab/blocks"
	"kleeblatt/chaos/lab/raw"
)

// The places of the published results and their pages, relative to the root of the repository.
const (
	StoredResults          = "chaos/eval/report/testdata/results"
	StoredJetStreamResults = "chaos/eval/report/testdata/jetstream"

	manualPage  = "docs/internals/evaluation.md"
	figuresPage = "chaos/eval/report/evaluation-figures.md"
)

var chartLink = regexp.MustCompile(`\((evaluation-[\w-]+\.svg)\)`)

// Publish replaces the stored results of the runs' scenarios with the runs, whose files are in dir.
// It then regenerates the pages. The stored results of other scenarios stay.
func Publish(root, dir string, runs []*raw.Run) error {
	stored := filepath.Join(root, StoredResults)
	for _, r := range runs {
		old, _ := filepath.Glob(filepath.Join(stored, r.Header.Scenario+"_*")) // the pattern is valid
		for _, path := range old {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}

	for _, r := range runs {
		if err := Store(filepath.Join(dir, r.File), stored); err != nil {
			return err
		}
	}
	return WritePages(root)
}

// Store writes a compressed copy of a file into dir.
func Store(path, dir string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	var compressed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestCompression) // the level is valid
	_, err = w.Write(content)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, filepath.Base(path)+".gz"), compressed.Bytes(), 0o644)
}

// WritePages regenerates the manual's tables and charts from the stored results.
func WritePages(root string) error {
	book, err := Load(filepath.Join(root, StoredResults))
	if err != nil {
		return err
	}
	files, err := book.pages(root)
	if err != nil {
		return err
	}

	for path, content := range files {
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// pages returns the pages with their blocks updated, and the charts that they show, by path.
func (b *Book) pages(root string) (map[string]string, error) {
	contents, err := jetstream.Blocks(filepath.Join(root, StoredJetStreamResults))
	if err != nil {
		return nil, err
	}
	all := b.manualBlocks()
	maps.Copy(all, contents)

	files := map[string]string{}
	for _, name := range []string{manualPage, figuresPage} {
		path := filepath.Join(root, name)
		page, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		files[path], err = blocks.Update(string(page), all)
		if err != nil {
			return nil, fmt.Errorf("cannot update the generated blocks of %s: %w", name, err)
		}

		for _, link := range chartLink.FindAllStringSubmatch(files[path], -1) {
			chart, ok := all[link[1]]
			if !ok {
				return nil, fmt.Errorf("%s: the results have no chart %s", name, link[1])
			}
			files[filepath.Join(filepath.Dir(path), link[1])] = chart
		}
	}
	return files, nil
}
