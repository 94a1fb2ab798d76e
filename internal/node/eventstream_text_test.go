//go:build !slim

package node

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/wamp"
)

// lineBreaks are the characters at which Python's str.splitlines ends a line. They include all
// mandatory breaks of Unicode.
const lineBreaks = "\n\r\v\f\x1c\x1d\x1e\u0085\u2028\u2029"

const arbitraryTextConfig = `
jwt: {secret: "` + revocationSecret + `", role: user}
history: ["realm1,room.,match=prefix,per_topic=10,bytes=1MiB"]
roles:
  user:
    - {uri: room., match: prefix, allow: [publish, subscribe], disclose: publisher}
    - {uri: wamp.session.kill_by_authid, allow: call}
`

// arbitraryText returns text that is full of line breaks and of the syntax of server-sent events.
func arbitraryText(rng *rand.Rand, parts int) string {
	breaks := []rune(lineBreaks)
	syntax := []string{"data: 1", "id: 0", "event: gap", "retry: 1", ": ", `\`, `"`, `\u2028`, "\x00", "\ufeff", "…°"}

	var text strings.Builder
	for range parts {
		switch rng.IntN(4) {
		case 0:
			text.WriteString(syntax[rng.IntN(len(syntax))])
		case 1:
			text.WriteRune(rng.Int32N(1 << (7 + rng.IntN(14))))
		default:
			text.WriteRune(breaks[rng.IntN(len(breaks))])
		}
	}
	return strings.TrimLeft(text.String(), "\x00") // in WAMP, a leading NUL marks binary data
}

// rawJSON quotes a text as JavaScript does, which leaves the Unicode line breaks as they are.
func rawJSON(text string) string {
	var quoted strings.Builder
	for _, r := range text {
		if r < ' ' || r == '"' || r == '\\' {
			fmt.Fprintf(&quoted, `\u%04x`, r)
		} else {
			quoted.WriteRune(r)
		}
	}
	return `"` + quoted.String() + `"`
}

// splittingReader reads server-sent events, and ends a line at each of lineBreaks.
type splittingReader struct {
	t  *testing.T
	in *bufio.Reader
}

func (r splittingReader) readLine() string {
	r.t.Helper()
	var line strings.Builder
	for {
		c, _, err := r.in.ReadRune()
		if err != nil {
			r.t.Fatalf("after %.200q: %v", line.String(), err)
		}
		if strings.ContainsRune(lineBreaks, c) {
			return line.String()
		}
		line.WriteRune(c)
	}
}

// next returns the next event other than a heartbeat or a gap without a loss. Each field must be
// known and occur once.
func (r splittingReader) next() (eventType string, data any) {
	r.t.Helper()
	for {
		fields := map[string]string{}
		for line := r.readLine(); line != ""; line = r.readLine() {
			name, value, _ := strings.Cut(line, ": ")
			if fields[name] != "" || !strings.Contains("||event|data|id|retry|", "|"+name+"|") {
				r.t.Fatalf("unexpected line %.200q", line)
			}
			fields[name] = value
		}
		if fields[""] != "" || fields["event"] == "alive" {
			continue
		}

		var object map[string]any
		if err := json.Unmarshal([]byte(fields["data"]), &object); err != nil {
			r.t.Fatalf("the event's data %.200q is not a JSON object: %v", fields["data"], err)
		}
		if fields["event"] != "gap" || object["complete"] != true {
			return fields["event"], object
		}
	}
}

// expect checks that the next event has a type, and that its data includes a JSON value.
func (r splittingReader) expect(wantType, wantData string) {
	r.t.Helper()
	var want any
	if err := json.Unmarshal([]byte(wantData), &want); err != nil {
		r.t.Fatal(err)
	}

	if eventType, data := r.next(); eventType != wantType || !includes(data, want) {
		r.t.Fatalf("got %s %.600q\nwant %s %.600q", eventType, fmt.Sprint(data), wantType, fmt.Sprint(want))
	}
}

// includes reports whether two JSON values are equal, apart from further keys in got.
func includes(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		for key, value := range want {
			if !includes(got[key], value) {
				return false
			}
		}
		return true
	case []any:
		got, _ := got.([]any)
		for i := range want {
			if len(got) != len(want) || !includes(got[i], want[i]) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(got, want)
}

// Whatever text users put into any field, a reader that splits at all line breaks gets exactly the
// events that were sent, with that text.
func TestArbitraryTextInEveryFieldOfAStream(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, "--config", configFile(t, arbitraryTextConfig), "--listen", "ws://127.0.0.1:0/ws",
		"--bridge", "realm1")[0]
	for seed := range uint64(40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { testArbitraryText(t, n, seed) })
	}
}

func testArbitraryText(t *testing.T, n *Node, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	text := func() string { return arbitraryText(rng, 1+rng.IntN(20)) }

	topic := fmt.Sprint("room.", seed, "-", strings.Map(func(r rune) rune {
		if r < ' ' || unicode.IsSpace(r) || r == '.' || r == '#' {
			return -1 // not allowed in a URI
		}
		return r
	}, text()))
	user := fmt.Sprint(seed, "-", text())
	state := text()

	expiry := time.Now().Add(time.Hour).Unix()
	token := certs.Token(revocationSecret, fmt.Sprintf(`{"sub":%s,"exp":%d}`, rawJSON(user), expiry))
	open := func(parameters string) splittingReader {
		query := "topic=" + url.QueryEscape(topic) + parameters
		response := requestStream(t, n, http.MethodGet, query, "Authorization", "Bearer "+token)
		return splittingReader{t, readEvents(t, response).in}
	}

	plain := open("")
	kept := open("&keep=true&presence=" + url.QueryEscape(`{"note":`+rawJSON(state)+`}`))
	kept.expect("presence", fmt.Sprintf(`{"topic":%s,"members":[{"authid":%s,"state":{"note":%s}}]}`,
		rawJSON(topic), rawJSON(user), rawJSON(state)))

	// The node converts MessagePack, passes JSON on as it is, and forwards a large event in chunks.
	serializer := []wamp.Serializer{wamp.JSON, wamp.MsgPack}[seed%2]
	publisher, err := wampclient.Dial(t.Context(), wampclient.Config{
		URLs: n.URLs(), Serializer: serializer, NoReconnect: true,
		Credentials: &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(token)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer publisher.Close()

	argument := text()
	key := text()
	value := text()
	option := text()
	isLarge := seed%5 == 0
	if isLarge {
		argument = arbitraryText(rng, 40_000)
	}
	args, kwargs := "["+rawJSON(argument)+"]", "{"+rawJSON(key)+":"+rawJSON(value)+"}"
	publishAs(t, publisher, topic, wampclient.JSONPayload([]byte(args), []byte(kwargs)),
		wampclient.PublishOptions{Retain: !isLarge, Custom: map[string]any{"x_note": option}})

	payload := fmt.Sprintf(`"topic":%s,"args":%s,"kwargs":%s`, rawJSON(topic), args, kwargs)
	details := fmt.Sprintf(`"details":{"publisher_authid":%s,"x_note":%s}`, rawJSON(user), rawJSON(option))
	plain.expect("", "{"+payload+","+details+"}")
	kept.expect("", "{"+payload+","+details+"}")

	late := open("&keep=true&last=10&lastEventId=" + url.QueryEscape(text()))
	late.expect("gap", `{"topics":[`+rawJSON(topic)+`]}`)
	late.expect("history", `{"topic":`+rawJSON(topic)+`,"events":[{`+payload+`}]}`)
	if !isLarge {
		settle(t, n)
		open("&get_retained=true").expect("", "{"+payload+"}")
	}

	message := text()
	kill := wampclient.JSONPayload([]byte("["+rawJSON(user)+"]"), []byte(`{"message":`+rawJSON(message)+`}`))
	if _, err := publisher.Call(t.Context(), wamp.ProcedureSessionKillByAuthID, kill, nil); err != nil {
		t.Fatal(err)
	}
	for _, stream := range []splittingReader{plain, kept, late} {
		stream.expect("end", `{"message":`+rawJSON(message)+`}`)
	}
}
