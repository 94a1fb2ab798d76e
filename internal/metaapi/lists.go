package metaapi

import "kleeblatt/internal/route"

// Lists encodes the answers that grow with the tables. The cluster loop only describes them (route.Response.Make), and one
// background goroutine owns the Lists. It caches the last answer, because programs that start together ask together.
// The zero value is ready.
type Lists struct{ last route.Response }

// Encode returns the encoded answer.
func (l *Lists) Encode(a route.Response) route.Response {
	if a.Same != nil && a.Same == l.last.Same {
		cached := l.last
		cached.Incomplete = a.Incomplete
		return cached
	}
	encoded := a.Made()
	encoded.Same = a.Same
	if l.last = (route.Response{}); a.Same != nil {
		l.last = encoded
	}
	return encoded
}
