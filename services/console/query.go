package console

import (
	"bytes"
	"context"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"nekoq/services/auth"
	"nekoq/services/errs"
)

// Query is the state of a search for one Finder. It is not safe for concurrent use.
type Query struct {
	// Text is the query as the user typed it. A finder that can seek to names with this prefix should do
	// so before it scans all names.
	Text string

	words    []string // in lower case
	search   *Search
	ctx      context.Context
	finder   *Finder
	results  resultSink
	deadline time.Time // zero if there is none
	sliceEnd time.Time // end of the current time slice
	hasSlot  bool
	steps    int
	stopped  bool // the finder had to stop early
	lowerBuf []byte
}

// resultSink receives the results of the finders of one search.
type resultSink interface {
	add(f *Found)
	// isFull reports whether a finder of contents can stop, because its kind has enough results.
	isFull(kind string) bool
	// noteStop records how far an unfinished finder got.
	noteStop(position string)
}

// run calls the finder while it holds a slot.
func (q *Query) run() error {
	var err error
	if q.acquireSlot() {
		err = q.finder.Find(q.ctx, q)
		q.releaseSlot()
	} else {
		q.stop(nil)
	}

	if q.ctx.Err() != nil {
		return errs.From(q.ctx.Err())
	}
	return err
}

// acquireSlot waits for a search slot and starts a time slice. It reports false if the deadline passes or
// the context ends first.
func (q *Query) acquireSlot() bool {
	var timeout <-chan time.Time
	if !q.deadline.IsZero() {
		timeout = time.After(time.Until(q.deadline))
	}

	select {
	case q.search.slots <- struct{}{}:
		q.hasSlot, q.sliceEnd = true, time.Now().Add(timeSlice)
		return true
	case <-timeout:
	case <-q.ctx.Done():
	}
	return false
}

func (q *Query) releaseSlot() {
	if q.hasSlot {
		q.hasSlot = false
		<-q.search.slots
	}
}

// Go reports whether the finder should continue. next is the name of the next resource, which a partial
// result reports as the stopping point. Go may block to let other searches run.
func (q *Query) Go(next []byte) bool {
	if q.stopped {
		return false
	}
	if q.steps++; q.steps%16 != 1 && !q.finder.Contents {
		return true
	}

	now := time.Now()
	isLate := !q.deadline.IsZero() && now.After(q.deadline)
	if q.ctx.Err() != nil || isLate || (q.finder.Contents && q.results.isFull(q.finder.Kind)) {
		q.stop(next)
		return false
	}
	if now.Before(q.sliceEnd) {
		return true
	}

	// Yield the slot to the search that has waited longest.
	q.releaseSlot()
	if !q.acquireSlot() {
		q.stop(next)
		return false
	}
	return true
}

// stop ends the query early and records how far the finder got.
func (q *Query) stop(next []byte) {
	q.stopped = true
	position := "no " + q.finder.Kind
	if len(next) > 0 {
		position = q.finder.Kind + " up to " + cleanText(next)
	}
	q.results.noteStop(position)
}

// Found adds a result, if the caller has the permissions in f.Needs.
func (q *Query) Found(f Found) {
	if !auth.May(q.ctx, q.search.auth, f.Needs) {
		return
	}
	f.Kind = q.finder.Kind
	q.results.add(&f)
}

// Match ranks a name, which must contain every word of the query, ignoring case. The rank is that of the
// worst-matching word.
func (q *Query) Match(name string) Rank { return q.MatchBytes([]byte(name)) }

// MatchBytes is Match for a byte slice, which it does not retain.
func (q *Query) MatchBytes(name []byte) Rank {
	name = q.toLower(name)
	worst := Exact
	for _, w := range q.words {
		worst = min(worst, matchWord(name, w))
	}
	return worst
}

func matchWord(name []byte, word string) Rank {
	at := indexOf(name, word)
	switch {
	case at < 0:
		return None
	case at == 0 && len(name) == len(word):
		return Exact
	case at == 0:
		return Prefix
	}

	// Look for an occurrence that does not follow a letter or digit.
	for from := 0; at >= 0; at = indexOf(name[from:], word) {
		from += at
		if before, _ := utf8.DecodeLastRune(name[:from]); !unicode.IsLetter(before) && !unicode.IsDigit(before) {
			return Word
		}
		from++
	}
	return Inside
}

func indexOf(text []byte, word string) int { return bytes.Index(text, []byte(word)) }

// toLower is bytes.ToLower without an allocation for ASCII text. The result is valid until the next call.
func (q *Query) toLower(text []byte) []byte {
	q.lowerBuf = append(q.lowerBuf[:0], text...)
	for i, c := range q.lowerBuf {
		if c >= utf8.RuneSelf {
			return bytes.ToLower(text)
		}
		if 'A' <= c && c <= 'Z' {
			q.lowerBuf[i] = c + 'a' - 'A'
		}
	}
	return q.lowerBuf
}

const (
	// chunkBytes is how much of a content is lowercased and searched at a time.
	chunkBytes = 64 << 10
	// snippetBefore and snippetAfter are the bytes that a snippet shows around the start of a match.
	snippetBefore, snippetAfter = 40, 120
)

// MatchContent reports whether a content contains all words of the query, and returns a snippet around
// the first word.
func (q *Query) MatchContent(content []byte) (snippet string, ok bool) {
	missing, first := 1<<len(q.words)-1, 0 // one bit for each word
	for start := 0; start == 0 || start < len(content); start += chunkBytes {
		// Chunks overlap, so that a word on a boundary is found.
		chunk := q.toLower(content[start:min(len(content), start+chunkBytes+maxQueryBytes)])
		for i, w := range q.words {
			if missing&(1<<i) == 0 {
				continue
			}
			if at := indexOf(chunk, w); at >= 0 {
				missing &^= 1 << i
				if i == 0 {
					first = min(start+at, len(content))
				}
			}
		}

		if missing == 0 {
			return cutSnippet(content, first), true
		}
	}
	return "", false
}

func cutSnippet(content []byte, at int) string {
	from, to := max(0, at-snippetBefore), min(len(content), at+snippetAfter)
	for from > 0 && !utf8.RuneStart(content[from]) {
		from--
	}
	for to < len(content) && !utf8.RuneStart(content[to]) {
		to++
	}

	text := cleanText(content[from:to])
	if from > 0 {
		text = "… " + text
	}
	if to < len(content) {
		text += " …"
	}
	return text
}

// cleanText converts arbitrary bytes to a single line of valid UTF-8.
func cleanText(b []byte) string {
	text := strings.ToValidUTF8(string(b), "\uFFFD")
	words := strings.FieldsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
	return strings.Join(words, " ")
}
