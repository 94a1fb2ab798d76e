package jsonl

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Files returns the paths of the files in dir whose names end in .jsonl or .jsonl.gz, sorted by
// name. A missing directory has none.
func Files(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if strings.HasSuffix(strings.TrimSuffix(e.Name(), ".gz"), ".jsonl") {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// Read parses a file, which it decompresses if its name ends in .gz. An error names the file.
func Read[T any](path string, parse func(io.Reader) (T, error)) (result T, err error) {
	file, err := os.Open(path)
	if err != nil {
		return result, err
	}
	defer file.Close()
	var in io.Reader = file
	if strings.HasSuffix(path, ".gz") {
		in, err = gzip.NewReader(file)
	}
	if err == nil {
		result, err = parse(in)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return result, err
}

// Records decodes all remaining lines.
func Records[T any](lines *json.Decoder) (records []T, err error) {
	for {
		var record T
		switch err := lines.Decode(&record); {
		case err == io.EOF:
			return records, nil
		case err != nil:
			return nil, fmt.Errorf("record %d: %w", len(records)+1, err)
		}
		records = append(records, record)
	}
}
