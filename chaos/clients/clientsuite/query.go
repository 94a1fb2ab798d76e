package clientsuite

import (
	"context"
	"errors"
	"fmt"
	"maps"
)

// A selector identifies a sequence of transcript entries. Each selector has its own cursor.
type selector struct {
	source     *scenarioObject
	kind       string
	connNumber int // 0 for all connections
}

func (s selector) selects(e transcriptEntry) bool {
	return e.source == s.source && e.kind == s.kind && (s.connNumber == 0 || e.connNumber == s.connNumber)
}

// A transcriptQuery is an expectation about the transcript.
type transcriptQuery struct {
	selector
	mode     string // "next", "eventually", "never" or "count"
	patterns []any
}

// parseQuery parses "[MODE] emits KIND PATTERN", "[MODE] gets MESSAGE" and "[MODE] OBSERVATION
// PATTERN". It returns false if the words are no query.
func parseQuery(subject *scenarioObject, conn int, words []any) (transcriptQuery, bool) {
	q := transcriptQuery{selector: selector{source: subject, connNumber: conn}, mode: "next"}
	if words[0] == "eventually" || words[0] == "never" || words[0] == "count" {
		q.mode = fmt.Sprint(words[0])
		words = words[1:]
	}
	switch verb := message(words).at(0); verb {
	case "replies":
		q.kind = kindReply
		q.patterns = words[1:]
	case "emits":
		q.kind = fmt.Sprint(message(words).at(1))
		q.patterns = words[min(2, len(words)):]
	case "gets":
		q.patterns = words[1:]
		q.kind = message(q.patterns).typeName()
	case directionSends, directionReceives, "dials", "disconnects", "holds", "drops":
		q.kind = fmt.Sprint(verb)
		q.patterns = words[1:]
		if q.mode == "next" {
			q.mode = "eventually"
		}
	}
	return q, q.kind != ""
}

func (p *player) checkQuery(ctx context.Context, q transcriptQuery, st step) error {
	switch q.mode {
	case "never":
		if found := p.matchingEntries(q, p.nextEntryIndexes[q.selector]); len(found) > 0 {
			return fmt.Errorf("got%s", formatValues(found[0].values))
		}
		return nil
	case "count":
		if st.outcomeKeyword != "=>" || len(st.wantPatterns) == 0 {
			return errors.New(`count needs "=> NUMBER"`)
		}
		count := len(p.matchingEntries(q, 0))
		bound, ok := p.vars.match(st.wantPatterns, []any{float64(count)})
		if !ok {
			return fmt.Errorf("got %d", count)
		}
		maps.Copy(p.vars, bound)
		return nil
	}
	e, after, err := p.transcript.awaitEntry(ctx, p.nextEntryIndexes[q.selector], func(e transcriptEntry) bool {
		return q.selects(e) && (q.mode == "next" || p.matches(q, e))
	})
	if err != nil {
		return err
	}
	p.nextEntryIndexes[q.selector] = after
	bound, ok := p.vars.match(q.patterns, e.values)
	if !ok {
		return fmt.Errorf("got%s", formatValues(e.values))
	}
	maps.Copy(p.vars, bound)
	if st.resultName != "" {
		callback := p.newObject(st)
		callback.process = q.source.process
		callback.callbackRef = dictOf(message(e.values).at(0))["ref"]
	}
	return nil
}

func (p *player) matches(q transcriptQuery, e transcriptEntry) bool {
	_, ok := p.vars.match(q.patterns, e.values)
	return ok
}

// matchingEntries returns the entries so far, from an index on, that match the query.
func (p *player) matchingEntries(q transcriptQuery, from int) (found []transcriptEntry) {
	entries, _ := p.transcript.snapshot()
	for _, e := range entries[from:] {
		if q.selects(e) && p.matches(q, e) {
			found = append(found, e)
		}
	}
	return found
}

// awaitNextEntry waits for the selector's next entry.
func (p *player) awaitNextEntry(ctx context.Context, s selector) (transcriptEntry, error) {
	e, after, err := p.transcript.awaitEntry(ctx, p.nextEntryIndexes[s], s.selects)
	p.nextEntryIndexes[s] = after
	return e, err
}

// checkOrdered fails if the first arguments of the events that these subscriptions have emitted so
// far ever decrease.
func (p *player) checkOrdered(names []any) error {
	isListed := map[*scenarioObject]bool{}
	for _, name := range stringsOf(names) {
		if p.objects[name] == nil {
			return fmt.Errorf("no earlier step has defined %s", name)
		}
		isListed[p.objects[name]] = true
	}
	entries, _ := p.transcript.snapshot()
	latest := 0
	for _, e := range entries {
		if !isListed[e.source] || e.kind != "event" {
			continue
		}
		args, _ := dictOf(e.values[0])["args"].([]any)
		if numberAt(args, 0) < latest {
			return fmt.Errorf("%s got %d after %d", e.source.name, numberAt(args, 0), latest)
		}
		latest = numberAt(args, 0)
	}
	return nil
}

// checkUnrelated fails if two strings agree in more than half of their positions, as consecutive
// values of a counter do. Two random strings of 32 hexadecimal digits do so with a probability
// below 1e-11.
func (p *player) checkUnrelated(words []any) error {
	expanded, err := p.vars.expand(words)
	if err != nil {
		return err
	}
	values := message(expanded.([]any))
	a := fmt.Sprint(values.at(0))
	b := fmt.Sprint(values.at(1))
	equal := 0
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			equal++
		}
	}
	if 2*equal > len(a) {
		return fmt.Errorf("%s and %s are not random", a, b)
	}
	return nil
}
