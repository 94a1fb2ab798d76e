package sim

// bufferPool recycles the memory of messages in flight. It overwrites the start of a returned
// buffer, to expose any use after release.
type bufferPool struct{ freeBuffers [][]byte }

// maxPooledBufferBytes is the size of the largest buffer that is recycled.
const maxPooledBufferBytes = 64 << 10

func (p *bufferPool) copyOf(b []byte) []byte {
	if n := len(p.freeBuffers); n > 0 {
		c := p.freeBuffers[n-1]
		p.freeBuffers = p.freeBuffers[:n-1]
		return append(c[:0], b...)
	}
	return append(make([]byte, 0, max(len(b), 256)), b...)
}

func (p *bufferPool) put(b []byte) {
	if cap(b) == 0 || cap(b) > maxPooledBufferBytes {
		return
	}

	for i := range b[:min(len(b), 64)] {
		b[i] = 0xdd
	}
	p.freeBuffers = append(p.freeBuffers, b)
}
