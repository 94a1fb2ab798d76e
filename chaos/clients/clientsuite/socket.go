package clientsuite

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gobwas/ws"

	"kleeblatt/internal/wamp"
)

// A webSocket is one end of a WebSocket. One goroutine may read while others write.
type webSocket struct {
	conn       net.Conn
	serializer wamp.Serializer
	isBatched  bool
	isClient   bool // it masks the frames that it writes

	reader         io.Reader
	partialMessage *ws.Frame // the fragments of a message so far

	writeMu        sync.Mutex
	bytesPerSecond atomic.Int64 // limits the output, unless it is 0
}

func newSocket(conn net.Conn, subprotocol string, isClient bool) *webSocket {
	return &webSocket{
		conn:       conn,
		serializer: subprotocols[subprotocol],
		isBatched:  subprotocol == batchedSubprotocol,
		isClient:   isClient,
		reader:     bufio.NewReader(conn),
	}
}

func dialNode(ctx context.Context, url, subprotocol string) (*webSocket, error) {
	// A node sends nothing before HELLO, so the dialer has no buffered input.
	conn, _, _, err := ws.Dialer{Protocols: []string{subprotocol}, Timeout: DefaultTimeout}.Dial(ctx, url)
	if err != nil {
		return nil, err
	}
	return newSocket(conn, subprotocol, true), nil
}

// frameSizeLimit is above the size of any message that a node or a scenario sends.
const frameSizeLimit = 64 << 20

// readFrame returns the next frame.
func (s *webSocket) readFrame() (ws.Frame, error) {
	header, err := ws.ReadHeader(s.reader)
	if err != nil {
		return ws.Frame{}, err
	}
	if header.Length > frameSizeLimit {
		return ws.Frame{},
			fmt.Errorf("a frame of %d bytes exceeds the proxy's limit of %d", header.Length, frameSizeLimit)
	}
	payload := make([]byte, header.Length)
	_, err = io.ReadFull(s.reader, payload)
	return ws.Frame{Header: header, Payload: payload}, err
}

// read returns the next control frame, or the next message as a single frame.
func (s *webSocket) read() (ws.Frame, error) {
	for {
		frame, err := s.readFrame()
		if err != nil {
			return frame, err
		}
		frame = ws.UnmaskFrameInPlace(frame)
		if frame.Header.OpCode.IsControl() {
			return frame, nil
		}
		if s.partialMessage == nil {
			s.partialMessage = &frame
		} else {
			s.partialMessage.Payload = append(s.partialMessage.Payload, frame.Payload...)
		}
		if frame.Header.Fin {
			whole := ws.NewFrame(s.partialMessage.Header.OpCode, true, s.partialMessage.Payload)
			s.partialMessage = nil
			return whole, nil
		}
	}
}

// write sends a frame, and may overwrite its payload. It ignores errors, because the reader notices
// a broken connection. If record is not nil, it runs first, and no other frame can come between it
// and this one.
func (s *webSocket) write(frame ws.Frame, record func()) {
	if s.isClient {
		frame = ws.MaskFrameInPlace(frame)
	}
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	if record != nil {
		record()
	}
	data := ws.MustCompileFrame(frame)
	rate := int(s.bytesPerSecond.Load())
	if rate == 0 {
		s.conn.Write(data)
		return
	}
	for chunk := range slices.Chunk(data, max(rate/20, 1)) {
		if _, err := s.conn.Write(chunk); err != nil {
			return
		}
		time.Sleep(time.Duration(len(chunk)) * time.Second / time.Duration(rate))
	}
}

// maxBatchBytes limits a batch of several messages.
const maxBatchBytes = 16 << 10

// split returns the encoded messages in the payload of a data frame.
func (s *webSocket) split(payload []byte) (messages [][]byte, err error) {
	if !s.isBatched {
		return [][]byte{payload}, nil
	}
	if len(payload) == 0 {
		return nil, errors.New("a batch is empty")
	}

	for rest := payload; len(rest) > 0; {
		if len(rest) < 4 || int64(binary.BigEndian.Uint32(rest)) > int64(len(rest)-4) {
			return nil, errors.New("a batch ends within a message")
		}
		end := 4 + int(binary.BigEndian.Uint32(rest))
		messages = append(messages, rest[4:end])
		rest = rest[end:]
	}

	if len(messages) > 1 && len(payload) > maxBatchBytes {
		return nil, fmt.Errorf("a batch of %d messages has %d bytes, more than %d",
			len(messages), len(payload), maxBatchBytes)
	}
	return messages, nil
}

// join returns the frame for encoded messages. Only a batched socket takes more than one.
func (s *webSocket) join(messages ...[]byte) ws.Frame {
	if s.serializer == wamp.JSON {
		return ws.NewTextFrame(messages[0])
	}
	if !s.isBatched {
		return ws.NewBinaryFrame(messages[0])
	}

	var batch []byte
	for _, data := range messages {
		batch = binary.BigEndian.AppendUint32(batch, uint32(len(data)))
		batch = append(batch, data...)
	}
	return ws.NewBinaryFrame(batch)
}

func (s *webSocket) frameOf(m message) (ws.Frame, error) {
	data, err := m.encode(s.serializer)
	return s.join(data), err
}

// send returns an error only if the message cannot be encoded.
func (s *webSocket) send(m message) error {
	frame, err := s.frameOf(m)
	if err == nil {
		s.write(frame, nil)
	}
	return err
}

// closeWrite ends the output. Unlike Close, it cannot discard what has been written.
func (s *webSocket) closeWrite() {
	if tcp, ok := s.conn.(*net.TCPConn); ok {
		tcp.CloseWrite()
	}
}
