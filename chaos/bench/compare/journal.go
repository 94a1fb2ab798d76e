package compare

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"kleeblatt/chaos/lab/jsonl"
	"kleeblatt/chaos/lab/raw"
)

// journalFormat is the version of the raw results.
const journalFormat = 1

// conditions is the first line of a part's raw results. A part resumes only under the same
// conditions.
type conditions struct {
	Format  int         `json:"format"`
	Commit  string      `json:"commit"` // followed by " with changes" if the tree was dirty
	Program string      `json:"program,omitempty"`
	Against string      `json:"against,omitempty"`
	Rounds  int         `json:"rounds"`
	Seconds float64     `json:"seconds"` // of a run
	Scale   float64     `json:"scale"`
	Seed    uint64      `json:"seed"`
	Machine raw.Machine `json:"machine"`
}

// journal is the raw results of one part: a file of JSON lines, with the conditions and then one
// [Result] per line.
type journal struct {
	conditions
	results []Result
}

// readJournal reads a file, which is compressed if its name ends in .gz.
func readJournal(path string) (*journal, error) {
	return jsonl.Read(path, func(in io.Reader) (j *journal, err error) {
		j, lines := &journal{}, json.NewDecoder(in)
		if err := lines.Decode(&j.conditions); err != nil || j.Format != journalFormat {
			return nil, fmt.Errorf("it does not begin with conditions in format %d", journalFormat)
		}
		j.results, err = jsonl.Records[Result](lines)
		return j, err
	})
}

// resumeJournal returns the results that a file already has, or an empty journal if there is no
// such file.
func resumeJournal(path string, now conditions) (*journal, error) {
	j, err := readJournal(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return &journal{conditions: now}, nil
	case err != nil:
		return nil, err
	case j.conditions != now:
		return nil,
			fmt.Errorf(
				"%s was measured under other conditions: remove it, or use another directory\n  then: %+v\n  now:  %+v",
				path, j.conditions, now)
	}
	return j, nil
}

// save replaces the file atomically, so that an interruption leaves only complete rounds.
func (j *journal) save(path string) error {
	var data bytes.Buffer
	lines := json.NewEncoder(&data)
	if err := lines.Encode(j.conditions); err != nil {
		return err
	}
	for _, result := range j.results {
		if err := lines.Encode(result); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", data.Bytes(), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// has reports whether a round of a row is recorded, even as failed.
func (j *journal) has(what string, round int) bool {
	for _, result := range j.results {
		if result.What == what && result.Round == round {
			return true
		}
	}
	return false
}
