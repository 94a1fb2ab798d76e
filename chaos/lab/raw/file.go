package raw

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"

	"kleeblatt/chaos/lab/jsonl"
)

const (
	// maxLineBytes bounds a line when reading. A header takes about 1 KiB.
	maxLineBytes = 64 << 10
	// maxRows bounds a file when reading. Six minutes at 1,000 attempts per
	// second produce 360,000 rows.
	maxRows = 2_000_000
)

// Writer writes the file of one run.
type Writer struct {
	mu   sync.Mutex
	file *os.File
	out  *bufio.Writer
	err  error
}

// Create creates or truncates the file at path, and writes the header.
func Create(path string, h Header) (*Writer, error) {
	h.Kind, h.Format, h.Units = "header", Format, Units()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	w := &Writer{file: f, out: bufio.NewWriter(f)}
	w.put(h)
	return w, w.err
}

// Add writes a row. It rounds times to microseconds and values to six
// significant digits. End reports any error.
func (w *Writer) Add(r Row) {
	for _, v := range []*float64{&r.T, &r.CPU} {
		*v = math.Round(*v*1e6) / 1e6
	}
	r.Ms = math.Round(r.Ms*1e3) / 1e3
	r.Value = digits(r.Value)
	w.put(r)
}

// digits rounds to six significant digits, which exceeds the precision of any
// measurement here. NaN and infinities become 0.
func digits(v float64) float64 {
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return 0
	}
	scale := math.Pow(10, 5-math.Floor(math.Log10(math.Abs(v))))
	return math.Round(v*scale) / scale
}

func (w *Writer) put(v any) {
	b, err := json.Marshal(v)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	if w.err == nil {
		_, w.err = w.out.Write(append(b, '\n'))
	}
}

// End writes the end line and closes the file. void is the reason why the run
// is invalid, or "" if it is valid.
func (w *Writer) End(void string) error {
	w.put(Row{Kind: last, Void: void})
	return w.Break()
}

// Break closes the file without an end line, which marks the run as
// interrupted.
func (w *Writer) Break() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(w.err, w.out.Flush(), w.file.Close())
}

// Read reads a run's file, and decompresses it if its name ends in .gz.
func Read(path string) (*Run, error) {
	r, err := jsonl.Read(path, Parse)
	if err != nil {
		return nil, err
	}
	r.File = filepath.Base(path)
	return r, nil
}

// Parse reads a run. It stops without an error at a malformed row, because a
// crash can truncate the last line.
func Parse(in io.Reader) (*Run, error) {
	s := bufio.NewScanner(in)
	s.Buffer(nil, maxLineBytes)
	if !s.Scan() {
		return nil, errors.Join(errors.New("missing header"), s.Err())
	}
	r := &Run{}
	if err := strict(s.Bytes(), &r.Header); err != nil || r.Header.Kind != "header" || r.Header.Format != Format {
		return nil, fmt.Errorf("the first line is not a header of format %d (%v)", Format, err)
	}
	for s.Scan() {
		var row Row
		if r.Done {
			return nil, errors.New("unexpected line after the end line")
		}
		if err := strict(s.Bytes(), &row); err != nil {
			return r, nil
		}
		if row.Kind == last {
			r.Done = true
			r.Void = row.Void
			continue
		}
		if len(r.Rows) == maxRows {
			return nil, fmt.Errorf("more than %d rows", maxRows)
		}
		r.Rows = append(r.Rows, row)
	}
	return r, s.Err()
}

func strict(b []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// ReadAll reads all runs in a directory, sorted by file name.
func ReadAll(dir string) (runs []*Run, err error) {
	files, err := jsonl.Files(dir)
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		r, err := Read(f)
		if err != nil {
			return nil, err
		}
		runs = append(runs, r)
	}
	return runs, nil
}
