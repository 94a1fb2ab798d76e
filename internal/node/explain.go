package node

import (
	"errors"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Explain implements admin.Source: it answers like the procedure kleeblatt.cluster.explain.
func (n *Node) Explain(realm, uri string) ([]byte, error) {
	if len(uri) > wamp.URIBytesMax || !wamp.ValidURI([]byte(uri), wamp.Exact, false) {
		return nil, errors.New("invalid URI: use dot-separated components, such as com.example.greeting")
	}
	q := route.Query{Kind: route.QueryExplain, Serializer: wamp.JSON, Realm: realm, URI: uri}
	a, err := answerOf(n, func(o *cluster, answer func(route.Response)) { o.explain(&q, answer) })
	switch {
	case err != nil:
		return nil, err
	case a.Err != "":
		return nil, errors.New("this node does not serve realm " + realm)
	}
	return a.Payload.Raw[1 : len(a.Payload.Raw)-1], nil // without the brackets of the list of arguments
}
