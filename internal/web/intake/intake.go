package intake

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// ErrFull says that a body had to be given up.
var ErrFull = errors.New("intake: no capacity for the request body")

// Intake is the memory for bodies.
type Intake struct {
	mu     sync.Mutex
	free   int
	last   uint64           // number of the body that came last
	coming map[*parcel]bool // those that are not whole yet
}

// parcel is one body.
type parcel struct {
	to      *Intake
	from    io.Reader
	request *http.ResponseController

	// Under Intake.mu:
	number  uint64
	bytes   int
	givenUp bool
}

// New returns an Intake for so many bytes.
func New(bytesMax int) *Intake { return &Intake{free: bytesMax, coming: map[*parcel]bool{}} }

// Read reads a body of up to limit bytes; a longer one is an *http.MaxBytesError. How long it may take is the transport's to say. The caller
// calls done when it needs the body no more.
func (in *Intake) Read(w http.ResponseWriter, r *http.Request, limit int) (body []byte, done func(), err error) {
	p := &parcel{to: in, from: http.MaxBytesReader(w, r.Body, int64(limit)), request: http.NewResponseController(w)}
	in.expect(p)
	if body, err = io.ReadAll(p); err != nil {
		in.drop(p)
		return nil, nil, err
	}
	return body, func() { in.drop(p) }, nil
}

// Read implements io.Reader.
func (p *parcel) Read(b []byte) (int, error) {
	n, err := p.from.Read(b)
	if !p.to.take(p, n, err == io.EOF) {
		return 0, ErrFull
	}
	return n, err
}

func (in *Intake) expect(p *parcel) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.last++
	p.number = in.last
	in.coming[p] = true
}

// take counts n bytes that have come; whole says that they were the last.
func (in *Intake) take(p *parcel, n int, whole bool) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if p.givenUp {
		return false
	}
	p.bytes += n
	in.free -= n
	if whole {
		delete(in.coming, p)
	}
	for in.free < 0 && !p.givenUp {
		in.giveUp(in.oldest(p))
	}
	return !p.givenUp
}

// oldest is the body that has been on its way for longest, of those that take room; otherwise where there is none.
func (in *Intake) oldest(otherwise *parcel) *parcel {
	var oldest *parcel
	for p := range in.coming {
		if p.bytes > 0 && (oldest == nil || p.number < oldest.number) {
			oldest = p
		}
	}
	if oldest == nil {
		return otherwise
	}
	return oldest
}

// giveUp takes p's room back at once, and ends its reading.
func (in *Intake) giveUp(p *parcel) {
	p.givenUp = true
	in.forget(p)
	p.request.SetReadDeadline(time.Unix(1, 0))
}

func (in *Intake) drop(p *parcel) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.forget(p)
}

func (in *Intake) forget(p *parcel) {
	delete(in.coming, p)
	in.free += p.bytes
	p.bytes = 0
}
