package wire

import "github.com/tinylib/msgp/msgp"

// A request goes from one node's cluster loop to another's, which sends one response. Workers see
// neither. Both are ordinary frames and keep the link's causal order: a request arrives after the
// sender's earlier table changes, and a response after the changes that the request caused.

const (
	frameRequest  Kind = 64 + iota // a request: its number, its RequestKind and its body
	frameResponse                  // a response: the request's number, a success flag and the body
)

// Request is a node-to-node request or, if IsResponse is set, its response. Body aliases the frame.
type Request struct {
	ID         uint64 // identifies the request; chosen by its sender and repeated in the response
	Kind       RequestKind
	IsResponse bool
	WasHandled bool // in a response: the node knew the kind of request and could handle it
	Body       []byte
}

// AppendRequest appends the encoded request or response.
func AppendRequest(dst []byte, q *Request) []byte {
	kind := frameRequest
	kindOrSuccess := uint64(q.Kind)
	if q.IsResponse {
		kind = frameResponse
		kindOrSuccess = 0
		if q.WasHandled {
			kindOrSuccess = 1
		}
	}

	// Every kind of request uses protocol version 1, because a node responds to an unknown kind
	// with a failure.
	dst = append(dst, 1, byte(kind))
	dst = msgp.AppendUint64(dst, q.ID)
	dst = msgp.AppendUint64(dst, kindOrSuccess)
	return append(dst, q.Body...)
}

// IsRequest reports whether a frame is a request or a response, and thus for the cluster loop.
func IsRequest(b []byte) bool {
	return len(b) > 1 && (Kind(b[1]) == frameRequest || Kind(b[1]) == frameResponse)
}

// ParseRequest decodes a request or a response.
func ParseRequest(b []byte) (q Request, err error) {
	r := Reader{Unread: b}
	switch r.readFrameKind() {
	case frameRequest:
		q.ID = r.ReadUint(1<<64 - 1)
		q.Kind = RequestKind(r.ReadUint(0xff))
	case frameResponse:
		q.IsResponse = true
		q.ID = r.ReadUint(1<<64 - 1)
		q.WasHandled = r.ReadUint(1) == 1
	default:
		r.HasFailed = true
	}

	q.Body = r.Unread
	return q, r.Err()
}

// User identifies a user in the body of a request.
type User struct{ Realm, AuthID string }

// AppendUser appends the encoded user.
func AppendUser(dst []byte, u User) []byte {
	return msgp.AppendString(msgp.AppendString(dst, u.Realm), u.AuthID)
}

// ParseUser decodes a user. It ignores further fields.
func ParseUser(b []byte) (User, error) {
	r := Reader{Unread: b}
	u := User{Realm: string(r.ReadText()), AuthID: string(r.ReadText())}
	return u, r.Err()
}
