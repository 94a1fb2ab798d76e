package tail

import (
	"slices"
	"strconv"
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The kinds of the lines that describe the view itself. Each is about the node that it names.
const (
	NoticeWatching = "watching" // the node's lines follow from now on
	NoticeMissing  = "missing"  // the node cannot be watched
	NoticeSkipped  = "skipped"  // some of the node's lines were skipped or lost
	NoticeWarning  = "warning"  // the node does not serve the filter's realm
)

// Line is one line of the view. Its strings come from clients, and are not escaped.
type Line struct {
	At      int64  `json:"-"` // on the clock of the Merger's caller
	Node    string `json:"node"`
	Kind    string `json:"kind"`
	Realm   string `json:"realm,omitempty"`
	AuthID  string `json:"authid,omitempty"`
	Agent   string `json:"agent,omitempty"`
	Session uint64 `json:"session,omitempty,string"`
	Action  string `json:"action,omitempty"`
	URI     string `json:"uri,omitempty"`
	// Text describes the outcome for people. It includes Action, Error, Millis and Receivers.
	Text        string     `json:"text"`
	Error       string     `json:"error,omitempty"`
	Millis      float64    `json:"duration_ms,omitempty"`
	Publication uint64     `json:"publication,omitempty,string"`
	Receivers   *Receivers `json:"receivers,omitempty"`
	Payload     string     `json:"payload,omitempty"` // args and kwargs in JSON, possibly truncated
	Result      string     `json:"result,omitempty"`
}

// Receivers counts the subscribers of a publication. A session counts once for each of its matching
// subscriptions.
type Receivers struct {
	Sent     uint64 `json:"sent"`     // the event was passed to their connections at once
	Excluded uint64 `json:"excluded"` // by exclude_me or a recipient filter
	Withheld uint64 `json:"withheld"` // the event was delayed, as by x_newest, or was a duplicate or could not be sent
	IsExact  bool   `json:"exact"`    // if false, the numbers are lower bounds
}

func (r *Receivers) describe() string {
	text := plural(r.Sent, "receiver")
	switch {
	case !r.IsExact:
		text = "at least " + text
	case r.Sent+r.Excluded+r.Withheld == 0:
		text += ": no session subscribes to this topic"
	}

	if r.Excluded > 0 {
		text += ", " + strconv.FormatUint(r.Excluded, 10) + " excluded"
	}
	if r.Withheld > 0 {
		text += ", " + strconv.FormatUint(r.Withheld, 10) + " delayed or not sent"
	}
	return text
}

func lineOf(node string, r *Record, t *codec.Transcoder) Line {
	l := Line{
		Node:        node,
		Kind:        kindNames[r.Kind],
		Realm:       r.Realm,
		AuthID:      r.User,
		Agent:       r.Agent,
		Session:     r.Session,
		Action:      r.Action,
		URI:         r.URI,
		Text:        join(": ", r.Action, r.Error, r.Text),
		Error:       r.Error,
		Millis:      float64(r.Duration/1e3) / 1e3,
		Publication: r.Publication,
		Payload:     r.Payload.format(t),
		Result:      r.Result.format(t),
	}

	if r.Kind == Call || r.Duration > 0 {
		l.Text += " (" + strconv.FormatFloat(l.Millis, 'f', 1, 64) + " ms)"
	}
	switch {
	case r.Kind == Publish && r.Payload.Size == 0:
		l.Text = join("; ", "no payload", l.Text)
	case r.Kind == Publish:
		l.Text = join("; ", plural(r.Payload.Size, "byte"), l.Text)
	}
	return l
}

func (p *Payload) format(t *codec.Transcoder) string {
	isText := p.Serializer == 0 || p.Serializer == wamp.JSON
	switch isWhole := uint64(len(p.Raw)) == p.Size; {
	case len(p.Raw) == 0, isText && isWhole:
		return string(p.Raw)
	case isText:
		return strings.ToValidUTF8(string(p.Raw), "") + "…"
	case isWhole:
		if text, err := t.Transcode(nil, p.Serializer, wamp.JSON, p.Payload, codec.LossUseNearestOrNull); err == nil {
			return string(text)
		}
	default:
		if text := codec.PreviewTruncated(p.Serializer, p.Raw[:min(len(p.Raw), maxPayloadBytes)]); len(text) > 0 {
			return string(text) + "…"
		}
	}
	return "(" + plural(p.Size, "byte") + " of " + p.Serializer.String() + ")"
}

// join joins the parts that are not empty.
func join(separator string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), separator)
}

func plural(n uint64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.FormatUint(n, 10) + " " + noun
}
