package app

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"kleeblatt/internal/testing/certs"
)

// server is the client side of a product. Its connections report deliveries and failures to a
// ledger.
type server interface {
	// loadPage logs in, and subscribes to the user's topics with recovery.
	loadPage(ctx context.Context, address string, u user) (page, error)
	// joinRoom also reads the history of the user's only topic, and joins its presence.
	joinRoom(ctx context.Context, address string, u user) (member, error)
	// watchRoom subscribes to the user's only topic with recovery, and without presence.
	watchRoom(ctx context.Context, address string, u user) (member, error)
	// post publishes an event to the topics with one HTTP request.
	post(ctx context.Context, address string, topics []topic, e event) error
}

type member interface {
	io.Closer
	// send publishes to the room, and waits for the acknowledgement.
	send(ctx context.Context, e event) error
}

type page interface {
	io.Closer
	// keepAlive checks the connection as the product's JavaScript client does, until it ends.
	keepAlive()
	// leave closes the connection as a browser does.
	leave(ctx context.Context) error
	traffic() (Traffic, error)
}

// The kinds of topics. Groups and rooms need a permission in a token.
const publicKind, userKind, groupKind, roomKind, liveKind = "public", "user", "group", "room", "live"

type topic struct{ kind, name string }

func (t topic) isPrivate() bool { return t.kind == groupKind || t.kind == roomKind }

type user struct {
	name   string
	topics []topic
}

// profile is a user's state in the presence list.
func (u user) profile() object { return object{"name": u.name, "status": "online"} }

// event is about 200 bytes of JSON.
type event struct {
	ID     int64  `json:"id"`
	Kind   string `json:"kind"`
	Urgent bool   `json:"urgent"`
	Text   string `json:"text"`
}

var eventText = strings.Repeat("Your order has shipped. ", 6)

type object = map[string]any

// backend signs tokens and makes HTTP requests.
type backend struct {
	secret string
	http   *http.Client
}

func (b backend) token(subject string, claims object) string {
	claims["sub"] = subject
	claims["iss"] = "shop"
	claims["aud"] = "pages"
	claims["exp"] = time.Now().Add(time.Hour).Unix()
	text, _ := json.Marshal(claims) // strings and numbers cannot fail
	return certs.Token(b.secret, string(text))
}

// request posts JSON to the host of a WebSocket address. Both products report a refused publication
// with the key "error".
func (b backend) request(ctx context.Context, address, path, authorization string, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return b.requestText(ctx, address, path, authorization, text)
}

func (b backend) requestText(ctx context.Context, address, path, authorization string, text []byte) error {
	u, err := url.Parse(address)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+u.Host+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Content-Type": {"application/json"}, "Authorization": {authorization}}
	response, err := b.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK || bytes.Contains(text, []byte(`"error"`)) {
		return fmt.Errorf("POST %s: %s: %.300s", path, response.Status, text)
	}
	return err
}
