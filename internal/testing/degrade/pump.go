package degrade

import (
	"context"
	"io"
	"net"
	"time"

	"kleeblatt/internal/testing/task"
)

const (
	// chunkBytes is the largest piece in which a stream is forwarded.
	chunkBytes = 16 << 10
	// maxChunks bounds the chunks in flight in one direction of a connection. At
	// the limit the proxy stops reading, which applies backpressure to the
	// sender. It exceeds the bandwidth-delay product of every built-in profile.
	maxChunks = 64
	// dialTimeout bounds the connection to the node behind the proxy.
	dialTimeout = 5 * time.Second
)

// chunk is a piece of a stream. An empty chunk marks EOF.
type chunk struct {
	at    time.Time
	bytes []byte
}

func (p *Proxy) accept(ctx context.Context, g gate) {
	for number := 0; ; number++ {
		near, err := g.tcp.Accept()
		if err != nil {
			if task.Pause(ctx, dialTimeout/100) != nil { // back off, in case file descriptors have run out
				return
			}
			continue
		}
		p.counted[There].connections.Add(1)
		p.work.Go(func() { p.connection(ctx, near, g, number) })
	}
}

// connection serves one connection until both its directions have ended.
func (p *Proxy) connection(ctx context.Context, near net.Conn, g gate, number int) {
	far, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", g.to)
	if err != nil {
		near.Close() // as if the port were closed
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		near.Close()
		far.Close()
	})
	defer stop()
	back := make(chan struct{})
	go func() {
		defer close(back)
		p.pump(ctx, cancel, near, far, p.flow("tcp", g.number, number, Back), Back)
	}()
	p.pump(ctx, cancel, far, near, p.flow("tcp", g.number, number, There), There)
	<-back
	near.Close()
	far.Close()
}

// pump forwards one direction of a connection until EOF has been passed on, or
// an error occurs.
func (p *Proxy) pump(
	ctx context.Context,
	cancel context.CancelFunc,
	dst io.Writer,
	src io.Reader,
	f *flow,
	d Direction,
) {
	chunks := make(chan chunk, maxChunks)
	written := make(chan struct{})
	go func() {
		defer close(written)
		if !p.write(ctx, dst, chunks, d) {
			cancel()
			for range chunks { // drain, so that the reader does not block
			}
		}
	}()
	buffer := make([]byte, chunkSize(p.opt.Profile.Bandwidth))
	for {
		n, err := src.Read(buffer)
		if n > 0 || err == io.EOF {
			at, began := decide(p, f.chunk, n)
			chunks <- chunk{began.Add(at), append([]byte(nil), buffer[:n]...)}
		}
		if err != nil {
			if err != io.EOF {
				cancel()
			} else if n > 0 {
				at, began := decide(p, f.chunk, 0)
				chunks <- chunk{began.Add(at), nil}
			}
			break
		}
	}
	close(chunks)
	<-written
}

// chunkSize returns the most bytes that arrive at once. On a slow line that is a tenth of a
// second's worth, or one segment, because a whole chunk would look like seconds of silence.
func chunkSize(bandwidth int) int {
	if bandwidth == 0 {
		return chunkBytes
	}
	return min(chunkBytes, max(segmentBytes, bandwidth/10))
}

// write writes each chunk at its release time, and reports whether it passed on
// EOF.
func (p *Proxy) write(ctx context.Context, dst io.Writer, chunks <-chan chunk, d Direction) bool {
	for c := range chunks {
		if task.Pause(ctx, time.Until(c.at)) != nil {
			return false
		}
		if len(c.bytes) == 0 {
			half, ok := dst.(interface{ CloseWrite() error })
			return ok && half.CloseWrite() == nil
		}
		if _, err := dst.Write(c.bytes); err != nil {
			return false
		}
		p.counted[d].bytes.Add(uint64(len(c.bytes)))
	}
	return false
}
