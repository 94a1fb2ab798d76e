package longpoll

import (
	"encoding/binary"
	"errors"
	"net/http"
)

// A forwarded request and its reply are sequences of unsigned varints and length-prefixed strings.
// The body takes the remaining bytes. Unknown flags are ignored.
//
//	request: operation, flags, position, forward ID, transport ID, listener name, body
//	reply:   status, size of the response's body, content type, body

const (
	flagNumbered = 1 << iota
	flagHeartbeat
	flagLinger
)

// maxReplyBodyBytes is above the size of any batch.
const maxReplyBodyBytes = 32 << 20

var errMalformed = errors.New("a forwarded long polling message is malformed")

// reply is a response on its way between nodes.
type reply struct {
	status      int
	size        int // if it exceeds len(body), the response is parked and has to be fetched
	contentType string
	body        []byte
}

func (r *request) encode() []byte {
	var flags uint64
	if r.isNumbered {
		flags |= flagNumbered
	}
	if r.wantsHeartbeat {
		flags |= flagHeartbeat
	}
	if r.wantsLinger {
		flags |= flagLinger
	}

	b := make([]byte, 0, 64+len(r.listenerName)+len(r.body))
	for _, n := range []uint64{uint64(r.op), flags, r.position, r.forwardID} {
		b = binary.AppendUvarint(b, n)
	}
	b = appendString(b, r.transportID)
	b = appendString(b, r.listenerName)
	return append(b, r.body...)
}

// decodeRequest decodes a request, whose body aliases b.
func decodeRequest(b []byte) (*request, error) {
	d := decoder{rest: b}
	op := d.uint()
	flags := d.uint()

	q := &request{op: operation(op), isNumbered: flags&flagNumbered != 0, wantsHeartbeat: flags&flagHeartbeat != 0}
	q.wantsLinger = flags&flagLinger != 0
	q.position = d.uint()
	q.forwardID = d.uint()
	q.transportID = d.string()
	q.listenerName = d.string()
	q.body = d.rest

	if d.hasFailed || op < uint64(opReceive) || op > uint64(opCancel) {
		return nil, errMalformed
	}
	return q, nil
}

func (r reply) encode() []byte {
	b := make([]byte, 0, 8+len(r.contentType)+len(r.body))
	b = binary.AppendUvarint(b, uint64(r.status))
	b = binary.AppendUvarint(b, uint64(r.size))
	b = appendString(b, r.contentType)
	return append(b, r.body...)
}

// decodeReply decodes a reply, whose body aliases b.
func decodeReply(b []byte) (reply, error) {
	d := decoder{rest: b}
	status := d.uint()
	size := d.uint()
	contentType := d.string()

	isValidStatus := status >= http.StatusOK && status < 600
	if d.hasFailed || !isValidStatus || size > maxReplyBodyBytes || size < uint64(len(d.rest)) {
		return reply{}, errMalformed
	}
	return reply{status: int(status), size: int(size), contentType: contentType, body: d.rest}, nil
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

type decoder struct {
	rest      []byte
	hasFailed bool
}

func (d *decoder) uint() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.hasFailed = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) string() string {
	size := d.uint()
	if size > uint64(len(d.rest)) {
		d.hasFailed = true
		return ""
	}
	s := string(d.rest[:size])
	d.rest = d.rest[size:]
	return s
}
