package intake

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/web/pool"
)

// sender is a client that sends its body bit by bit, and the connection on which it does.
type sender struct {
	http.ResponseWriter
	body   *io.PipeReader
	rest   *io.PipeWriter
	result chan error
}

func (s *sender) SetReadDeadline(time.Time) error { return s.body.CloseWithError(io.ErrClosedPipe) }

const (
	budget    = 4 << 20
	bodyLimit = 2 << 20
)

var eve, bob = reserve.Owner{Realm: "acme", User: "eve"}, reserve.Owner{Realm: "acme", User: "bob"}

func newIntake() *BodyReader { return New(pool.New(budget, pool.FullError{})) }

// begin sends the first bytes of a body, and returns when they are charged.
func begin(in *BodyReader, o reserve.Owner, first int) *sender {
	r, w := io.Pipe()
	s := &sender{httptest.NewRecorder(), r, w, make(chan error, 1)}
	go func() {
		_, _, err := in.Read(s, httptest.NewRequest(http.MethodPost, "/", r), o, bodyLimit)
		s.result <- err
	}()
	w.Write(make([]byte, first))
	io.WriteString(w, ".") // it is read after the previous bytes were charged
	return s
}

func read(in *BodyReader, o reserve.Owner, size int) (*pool.Hold, error) {
	body := strings.Repeat("x", size)
	got, hold, err := in.Read(httptest.NewRecorder(),
		httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)), o, bodyLimit)
	if err == nil && string(got) != body {
		return nil, errors.New("the body has changed")
	}
	return hold, err
}

func TestSlowSenderDisplacesOnlyHerself(t *testing.T) {
	in := newIntake()
	oldest := begin(in, bob, 1000)
	older := begin(in, eve, 1800<<10)
	younger := begin(in, eve, 1500<<10)
	hold, err := read(in, eve, bodyLimit)
	if err != nil {
		t.Fatal(err)
	}
	if err := <-older.result; !errors.As(err, new(*pool.FullError)) {
		t.Errorf("her oldest incomplete body: %v", err)
	}
	younger.rest.Close()
	if <-younger.result != nil {
		t.Error("more was aborted than needed")
	}
	if _, err := read(in, eve, 1<<20); !errors.As(err, new(*pool.FullError)) {
		t.Errorf("one more beside complete ones: %v", err)
	}
	oldest.rest.Close()
	if <-oldest.result != nil {
		t.Error("the body of another user was aborted")
	}
	hold.Release()
	if _, err := read(in, eve, bodyLimit); err != nil {
		t.Errorf("after a release: %v", err)
	}
}

func TestBodiesThatFail(t *testing.T) {
	in := newIntake()
	if _, err := read(in, eve, bodyLimit+1); !errors.As(err, new(*http.MaxBytesError)) {
		t.Errorf("a body above the limit: %v", err)
	}
	lost := begin(in, eve, 4)
	lost.rest.CloseWithError(io.ErrUnexpectedEOF)
	if err := <-lost.result; err != io.ErrUnexpectedEOF {
		t.Errorf("a client that is gone: %v", err)
	}
	if used := in.MemoryPool().Used(); used != 0 || len(in.uploads) != 0 {
		t.Errorf("failed bodies still hold %d bytes", used)
	}
}

func TestOnlyATimeoutGetsStatus408(t *testing.T) {
	for err, want := range map[error]int{
		&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}: http.StatusRequestTimeout,
		io.ErrUnexpectedEOF: http.StatusBadRequest,
	} {
		if status, _ := DescribeReadError(err); status != want {
			t.Errorf("the error %q gets status %d, want %d", err, status, want)
		}
	}
}
