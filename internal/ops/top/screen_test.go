package top

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"kleeblatt/internal/ops/admin"

	"pgregory.net/rapid"
)

// sample has many rows and findings, with text in every field that a client can choose.
func sample(text string) *admin.Traffic {
	t := new(admin.Traffic)
	latest := &admin.LatestError{URI: text, Text: text, Caller: admin.SessionRef{ID: 1, Node: text, AuthID: text}}
	for i := range 30 {
		x, s := float64(i), fmt.Sprint(text, i)
		t.Nodes = append(t.Nodes, admin.NodeTraffic{Name: s, Missing: map[int]string{3: text}[i]})
		t.Procedures = append(t.Procedures, admin.ProcedureTraffic{
			Realm: text, URI: s, Calls: 1e5 - x*1e3, Errors: x, P50: x, P99: 1e4,
			ErrorURIs: []admin.ErrorRate{{URI: text}}, LatestError: latest,
		})
		t.Topics = append(t.Topics,
			admin.TopicTraffic{Realm: text, URI: s, Publications: x, Bytes: 1e9, Estimated: true})
		t.Sessions = append(t.Sessions, admin.SessionTraffic{
			ID:         1 << 53,
			Node:       s,
			Realm:      text,
			AuthID:     s,
			AuthRole:   text,
			Slow:       i == 7,
			QueueBytes: 1e6,
		})
		t.Realms = append(t.Realms, admin.RealmTraffic{Name: s})
	}
	for _, kind := range []string{
		admin.FindingFailingProcedure, admin.FindingSlowConsumer, admin.FindingSlowProcedure, admin.FindingDenied,
		admin.FindingHotTopic,
	} {
		for range 3 {
			t.Findings = append(t.Findings, admin.Finding{Kind: kind, Text: text, Realm: text, LatestError: latest})
		}
	}
	return t
}

var styles = regexp.MustCompile("\x1b\\[(0|1|7|31|33)m")

func TestFramesFitAndEscapeAnyText(t *testing.T) {
	pieces := rapid.SampledFrom([]string{
		"a", " ", "com.example.", "\x1b[2J", "\r\n", "\t", "\u009b", "\u202e", "\xff", "日本語", "e\u0301",
	})
	keys := rapid.SampledFrom([]string{
		"1", "2", "3", "4", "5", "\t", "f", " ", "\x1b[A", "\x1b[B", "\x1b[C", "\x1bOD", "\x1b[6~", "\x1b[Z", "\x1b",
		"\x1b[", "\x1b[12",
	})
	rapid.Check(t, func(t *rapid.T) {
		text := strings.Join(rapid.SliceOfN(pieces, 0, 20).Draw(t, "text"), "")
		width := rapid.IntRange(1, 200).Draw(t, "width")
		height := rapid.IntRange(1, 50).Draw(t, "height")
		s, _ := NewScreen("", "")
		s.Realm = text
		s.StaleReason = text
		s.HandleKeys(strings.Join(rapid.SliceOfN(keys, 0, 8).Draw(t, "keys"), ""))
		lines := s.RenderFrame(sample(text), width, height)
		if len(lines) != height {
			t.Fatalf("%d lines", len(lines))
		}
		for _, line := range lines {
			line = styles.ReplaceAllString(line, "")
			if widthOf(line) > width || !graphic(line) {
				t.Fatalf("the frame has the line %q, want only graphic characters within %d columns", line, width)
			}
		}
	})
	s, _ := NewScreen("", "")
	if plain := s.RenderPlainText(sample("\x1b[2J\r\u202e\t")); !graphic(strings.ReplaceAll(plain, "\n", "")) {
		t.Errorf("the plain text contains unescaped control characters: %q", plain)
	}
}

func TestFindingShowsItsCalleeAndLatestError(t *testing.T) {
	traffic := &admin.Traffic{Findings: []admin.Finding{{
		Kind: admin.FindingFailingProcedure, Text: strings.Repeat("word ", 15) + "callee billing",
		LatestError: &admin.LatestError{
			URI:    "app.error",
			Text:   "disk\nfull",
			Caller: admin.SessionRef{ID: 7, Node: "n1", AuthID: "ann"},
		},
	}}}
	s, _ := NewScreen("", "")
	for _, text := range []string{
		s.RenderPlainText(traffic), styles.ReplaceAllString(strings.Join(s.RenderFrame(traffic, 80, 24), " "), ""),
	} {
		text = strings.Join(strings.Fields(text), " ")
		if !strings.Contains(text,
			`callee billing latest error 0 s ago, called by ann (session 7 on n1): app.error: disk\u000afull`) {
			t.Errorf("the screen shows %q, want the callee, the caller and the escaped latest error", text)
		}
	}
}

func graphic(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsGraphic(r) })
}

// With long names, the screen still shows each kind of finding, the sorted column and the distinct
// ends of the names.
func TestEveryViewAndOrderFits80x24(t *testing.T) {
	traffic := sample("com.example.warehouse.europe-west.inventory.reserve-")
	for _, v := range tableViews {
		for _, key := range v.sortKeys() {
			s, err := NewScreen(v.name, key)
			if err != nil {
				t.Fatal(err)
			}
			lines := s.RenderFrame(traffic, 80, 24)
			frame := styles.ReplaceAllString(strings.Join(lines, "\n"), "")
			for _, want := range []string{"FAILING", "LAGGING", "SLOW", "DENIED", "HOT", "MISSING", "more: press f"} {
				if !strings.Contains(frame, want) {
					t.Errorf("%s by %s lacks %s:\n%s", v.name, key, want, frame)
				}
			}
			if last := styles.ReplaceAllString(lines[22], ""); !strings.ContainsAny(frame, "▼▲") ||
				strings.HasSuffix(last, "…") || !regexp.MustCompile(`ve-\d`).MatchString(last) {
				t.Errorf("%s by %s is truncated:\n%s", v.name, key, frame)
			}
		}
	}
}

func TestKeysSwitchSortAndScroll(t *testing.T) {
	for _, c := range []struct{ keys, heading, first string }{
		{"", "CALLS/s▼", "x0 "},
		{"\x1b[C", "ERR/s▼", "x29 "},
		{"\x1b[D", "PROCEDURE▲", "x0 "},
		{"\x1b[B\x1b[B\x1b[A", "CALLS/s▼", "x1 "},
		{"\t", "PUB/s▼", "x29 "},
		{"3sssss", "QUEUE▼", "x7 "},
	} {
		s, _ := NewScreen("", "")
		if s.HandleKeys(c.keys) {
			t.Errorf("%q quits", c.keys)
		}
		_, table, _ := strings.Cut(strings.Join(s.RenderFrame(sample("x"), 120, 24), "\n"), c.heading)
		if rows := strings.Split(table, "\n"); len(rows) < 2 || !strings.Contains(rows[1], " "+c.first) {
			t.Errorf("after %q, want %s under %s:\n%s", c.keys, c.first, c.heading, table)
		}
	}
}

func TestEveryColumnTitleSorts(t *testing.T) {
	for _, v := range tableViews {
		for _, c := range v.columns {
			for _, name := range []string{c.title, strings.ToLower(strings.TrimSuffix(c.title, "/s"))} {
				if s, err := NewScreen(v.name, name); err != nil {
					t.Error(err)
				} else if out := s.RenderPlainText(sample("x")); !strings.Contains(out, c.title+"▼") &&
					!strings.Contains(out, c.title+"▲") {
					t.Errorf("%s is not sorted by %s", v.name, name)
				}
			}
		}
	}
}

func TestHeadingStatesAllWindowsAndTheWholeProblem(t *testing.T) {
	s, _ := NewScreen("", "")
	s.StaleReason = strings.Repeat("cause ", 15) + "remedy"
	traffic := sample("x")
	traffic.ShortestWindowSeconds = 11
	traffic.WindowSeconds = 26
	if frame := strings.Join(s.RenderFrame(traffic, 80, 24), "\n"); !strings.Contains(frame, "rates over 11-26 s") ||
		!strings.Contains(frame, "remedy") {
		t.Errorf("the frame should show \"rates over 11-26 s\" and the remedy, but is\n%s", frame)
	}
}
