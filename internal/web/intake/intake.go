package intake

import (
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/web/pool"
)

const (
	// discardTimeout is how long the server keeps reading and discarding a refused body, because
	// many clients read the response only after they have sent the whole body.
	discardTimeout = time.Second
	// maxConcurrentDiscards limits how many refused bodies are read and discarded at the same time.
	// The limit is needed because their connections are no longer charged to the memory pool.
	maxConcurrentDiscards = 64
	// chunkBytes is the unit in which an incomplete body is stored.
	chunkBytes = 4 << 10
)

// chunkPool recycles the memory of incomplete bodies, so that aborted ones leave no garbage.
var chunkPool = sync.Pool{New: func() any { return new([chunkBytes]byte) }}

// BodyReader reads bodies into a memory pool.
type BodyReader struct {
	memoryPool *pool.Pool
	// a semaphore that limits the refused bodies being discarded to maxConcurrentDiscards
	discardSemaphore chan struct{}

	mu sync.Mutex
	// The uploads field lists the incomplete bodies in order of arrival. uploadCharges[i] is the
	// memory charged for uploads[i].
	uploads       []*upload
	uploadCharges []*pool.Hold
}

// upload is a body that is being read.
type upload struct {
	bodyReader   *BodyReader
	body         io.Reader
	controller   *http.ResponseController
	memoryCharge *pool.Hold
	abortErr     error // set when the upload is aborted to free memoryPool; guarded by BodyReader.mu
}

// New returns an Intake that charges request bodies to the given memory pool.
func New(memory *pool.Pool) *BodyReader {
	return &BodyReader{memoryPool: memory, discardSemaphore: make(chan struct{}, maxConcurrentDiscards)}
}

// MemoryPool returns the memory pool to which bodies are charged.
func (b *BodyReader) MemoryPool() *pool.Pool { return b.memoryPool }

// Read reads a request body of up to limit bytes, within the read deadline that package transport
// sets. It charges the body and [pool.EstimateRequestBytes] to the owner o, until the caller
// releases the returned charge. A longer body fails with *http.MaxBytesError, and one that does not
// fit in the pool fails with *pool.FullError.
func (b *BodyReader) Read(
	w http.ResponseWriter,
	r *http.Request,
	o reserve.Owner,
	limit int,
) ([]byte, *pool.Hold, error) {
	u := &upload{
		bodyReader:   b,
		body:         http.MaxBytesReader(w, r.Body, int64(limit)),
		controller:   http.NewResponseController(w),
		memoryCharge: b.memoryPool.NewHold(o),
	}
	b.addUpload(u)

	var body []byte
	err := b.chargeBytes(u, pool.EstimateRequestBytes(r))
	if err == nil {
		body, err = u.readAll()
	}

	if refusal := b.finishUpload(u); refusal != nil {
		u.memoryCharge.Release() // the charge may have grown since the upload was aborted
		u.discardRest(r.Body, limit)
		return nil, nil, refusal
	}
	if err != nil {
		u.memoryCharge.Release()
		return nil, nil, err
	}
	return body, u.memoryCharge, nil
}

// DescribeReadError returns the response to an error of Read that no limit has caused.
func DescribeReadError(err error) (status int, text string) {
	var netErr net.Error
	if errors.As(err, &netErr) && netErr.Timeout() {
		return http.StatusRequestTimeout, "timed out reading the request body"
	}
	return http.StatusBadRequest, "the request body is incomplete or malformed; " +
		"check its Content-Length or its chunked encoding"
}

// readAll reads the body, and charges each part as it arrives.
func (u *upload) readAll() ([]byte, error) {
	var parts [][]byte
	defer func() {
		for _, p := range parts {
			chunkPool.Put((*[chunkBytes]byte)(p[:chunkBytes]))
		}
	}()

	for {
		if len(parts) == 0 || len(parts[len(parts)-1]) == chunkBytes {
			parts = append(parts, chunkPool.Get().(*[chunkBytes]byte)[:0])
		}

		last := parts[len(parts)-1]
		n, err := u.body.Read(last[len(last):chunkBytes])
		parts[len(parts)-1] = last[:len(last)+n]

		refusal := u.bodyReader.chargeBytes(u, int64(n))
		switch {
		case refusal != nil:
			return nil, refusal
		case err == io.EOF:
			return slices.Concat(parts...), nil
		case err != nil:
			return nil, err
		}
	}
}

// discardRest reads and drops the rest of a refused body, for at most discardTimeout.
func (u *upload) discardRest(body io.Reader, limit int) {
	select {
	case u.bodyReader.discardSemaphore <- struct{}{}:
		defer func() { <-u.bodyReader.discardSemaphore }()
	default:
		u.interruptRead()
		return
	}

	// Limit the time with a timer. A read deadline would not work, because package transport
	// overwrites it at the first read of the body.
	u.controller.SetReadDeadline(time.Time{})
	interrupted := make(chan struct{})
	timer := time.AfterFunc(discardTimeout, func() {
		u.interruptRead()
		close(interrupted)
	})

	io.CopyN(io.Discard, body, int64(limit))
	if !timer.Stop() {
		<-interrupted
	}
}

// interruptRead fails the current read and all later ones.
func (u *upload) interruptRead() { u.controller.SetReadDeadline(time.Unix(1, 0)) }

func (b *BodyReader) addUpload(u *upload) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.uploads = append(b.uploads, u)
	b.uploadCharges = append(b.uploadCharges, u.memoryCharge)
}

// chargeBytes charges n more bytes to u. While they do not fit, it aborts the oldest upload of the
// owner that holds the most memory. It returns an error if u itself was aborted.
func (b *BodyReader) chargeBytes(u *upload, n int64) error {
	// The fast path avoids b.mu, for which a flood of other uploads may be waiting.
	if n == 0 || u.memoryCharge.Grow(n) {
		return nil
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	for u.abortErr == nil && !u.memoryCharge.Grow(n) {
		i := b.memoryPool.IndexOfLargestOwner(b.uploadCharges)
		aborted := b.uploads[i]
		b.removeUploadAt(i)

		aborted.abortErr = b.memoryPool.RecordRefusal()
		aborted.memoryCharge.Release()
		if aborted != u {
			aborted.interruptRead()
		}
	}
	return u.abortErr
}

// finishUpload removes u from the uploads that may be aborted. It returns the abort error if u was
// already aborted.
func (b *BodyReader) finishUpload(u *upload) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if u.abortErr == nil {
		b.removeUploadAt(slices.Index(b.uploads, u))
	}
	return u.abortErr
}

func (b *BodyReader) removeUploadAt(i int) {
	b.uploads = slices.Delete(b.uploads, i, i+1)
	b.uploadCharges = slices.Delete(b.uploadCharges, i, i+1)
}
