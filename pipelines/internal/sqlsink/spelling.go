package sqlsink

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"
	"unicode/utf8"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
	"nekoq/pipelines/internal/sqlvalue"
)

// A column such as uuid forgets how a text was spelled, so the target cannot show that two keys have met in one row.
// But texts of one format never meet, so the sink makes sure that all keys of such a column have the same.

// spellingsTask numbers the row of PositionsTable that has the spellings.
const spellingsTask = -3

// spelling sums up the formats of some texts.
type spelling struct {
	Form     string `json:"form"`                // of the first, with zeros for its digits
	RareForm string `json:"rare_form,omitempty"` // the same for rare dates, which Form leaves out
	Width    int    `json:"width"`               // of the first one's fraction, or all of it in a Char
	Traits   traits `json:"traits"`
}

type traits uint8

const (
	lowerCase traits = 1 << iota
	upperCase
	padded // ends in a zero or a space that does not count
	severalWidths
	severalForms
)

func (s *spelling) add(next spelling) {
	s.Traits |= next.Traits
	s.Form, s.RareForm = cmp.Or(s.Form, next.Form), cmp.Or(s.RareForm, next.RareForm)
	if (next.Form != "" && next.Form != s.Form) || (next.RareForm != "" && next.RareForm != s.RareForm) {
		s.Traits |= severalForms
	}
	if s.Width != next.Width {
		s.Traits |= severalWidths
	}
}

func (s *spelling) isAmbiguous() bool {
	has := func(t traits) bool { return s.Traits&t == t }
	return has(severalForms) || has(lowerCase|upperCase) || has(padded|severalWidths)
}

const digits = "0123456789"

// hexCases has the trait of each letter that is a digit in a UUID.
var hexCases = [256]traits{
	'a': lowerCase, 'b': lowerCase, 'c': lowerCase, 'd': lowerCase, 'e': lowerCase, 'f': lowerCase,
	'A': upperCase, 'B': upperCase, 'C': upperCase, 'D': upperCase, 'E': upperCase, 'F': upperCase,
}

var isHex = func() (table [256]bool) {
	for _, c := range "0123456789abcdefABCDEF" {
		table[c] = true
	}
	return table
}()

// spellingOf returns the spelling of one text. It allocates no form that equals the likely one.
func spellingOf(class sqlvalue.Class, text []byte, likely string) spelling {
	rare := false
	switch class {
	case sqlvalue.Date, sqlvalue.Timestamp, sqlvalue.Instant:
		text, rare = trimRareDate(text)
	case sqlvalue.Time: // MySQL's is a duration
		if bytes.ContainsAny(text, "123456789") { // the sign counts, except in a zero
			text = bytes.TrimPrefix(text, []byte("-"))
		}
		text = trimOverflow(text, ':', len("15"))
	}

	form, width, t := formatOf(make([]byte, 0, 64), class, text)
	switch {
	case rare:
		return spelling{RareForm: string(form), Width: width, Traits: t}
	case string(form) == likely:
		return spelling{Form: likely, Width: width, Traits: t}
	}
	return spelling{Form: string(form), Width: width, Traits: t}
}

// trimRareDate removes the era and a year's extra digits. A date is rare if it has those, or zero as its month or day.
// RFC 3339 has no such dates, so a source prints them in another format than the rest.
func trimRareDate(text []byte) (_ []byte, rare bool) {
	rest := trimOverflow(bytes.TrimSuffix(text, []byte(" BC")), '-', len("2006"))
	hasZero := len(rest) >= len(time.DateOnly) && rest[7] == '-' && (string(rest[4:7]) == "-00" || string(rest[8:10]) == "00")
	return rest, hasZero || len(rest) < len(text)
}

// trimOverflow cuts the number before a separator to its usual width, unless it has leading zeros.
func trimOverflow(text []byte, separator byte, width int) []byte {
	if n := bytes.IndexByte(text, separator); n > width && text[0] != '0' && len(bytes.Trim(text[:n], digits)) == 0 {
		return text[n-width:]
	}
	return text
}

// formatOf appends the form of a text to an empty buffer.
func formatOf(form []byte, class sqlvalue.Class, text []byte) (_ []byte, width int, t traits) {
	if class == sqlvalue.Char {
		if bytes.HasSuffix(text, []byte(" ")) {
			t = padded
		}
		return form, utf8.RuneCount(text), t
	}

	if class == sqlvalue.UUID {
		for _, c := range text {
			if isHex[c] { // one branch that follows the form is much faster than one for each kind of digit
				c, t = '0', t|hexCases[c]
			}
			form = append(form, c)
		}
		return form, 0, t
	}
	if !bytes.ContainsAny(text, digits) { // another word for a special value, such as "inf"
		t = severalForms
	}

	// An exponent or an offset from UTC shifts the value, so its digits are part of the form.
	end := len(text)
	isNumber := class == sqlvalue.Decimal || class == sqlvalue.Float
	if isNumber {
		end -= len(bytes.TrimLeft(text, " +-."+digits))
	} else if hour, clock, found := bytes.Cut(text, []byte(":")); found {
		end -= len(bytes.TrimLeft(clock, ":."+digits))
		if class != sqlvalue.Time && bytes.HasSuffix(hour, []byte("24")) { // the next day's midnight
			form = append(form, "24"...)
		}
	}
	head := text[:end]
	shift := text[end:]

	if rest := bytes.TrimRight(head, digits); len(rest) < len(head) && bytes.HasSuffix(rest, []byte(".")) {
		if head[len(head)-1] == '0' {
			t = padded
		}
		head, width = rest[:len(rest)-1], len(head)-len(rest)
	}
	if isNumber && len(bytes.Trim(text[:end], "-0.")) > 0 { // the sign counts, except in a zero
		head = bytes.TrimPrefix(head, []byte("-"))
	}
	if isNumber && len(head) > 0 && len(bytes.Trim(head, digits)) == 0 && (head[0] != '0' || len(head) == 1) {
		head = head[:1] // without leading zeros, the length tells nothing of the format
	}

	if len(head) == 0 { // as in ".5": an empty form would go with any other
		form = append(form, '.')
	}
	for _, c := range head {
		if c-'0' <= 9 {
			c = '0'
		}
		form = append(form, c)
	}
	return append(form, shift...), width, t
}

// unexamined is the form of the keys that a text column has taken. It differs from all that follow a change of its type.
const unexamined = "unexamined"

// sample is a key that has added to the spelling of its batch.
type sample struct {
	table, key string
	spelling        // of the batch up to the key
	loose      bool // see KeyColumn
}

// noteSpelling also takes the keys that are not loose, because the source's column may become text later.
func (d *Decoder) noteSpelling(table string, c *KeyColumn, value []byte, loose bool) {
	class := c.Type.Class
	if class == sqlvalue.Text && c.samples == nil {
		c.samples, d.sampled = []sample{{table: table, spelling: spelling{Form: unexamined, RareForm: unexamined}}}, append(d.sampled, c)
	}
	if (!c.IsParsed() && class != sqlvalue.Char) || (!loose && c.repeatsFormat(value)) {
		return
	}
	text, _ := change.Text(value) // an error makes the record bad
	if isSpecial(class, text) {
		return
	}

	var last sample
	if c.samples != nil {
		last = c.samples[len(c.samples)-1]
	}
	next := spellingOf(class, text, last.Form)
	if class == sqlvalue.UUID && !loose {
		next.Traits = lowerCase
	}
	if c.samples == nil {
		c.samples, d.sampled = []sample{{table, string(text), next, loose}}, append(d.sampled, c)
		return
	}
	now := last.spelling
	now.add(next)
	if now != last.spelling || (loose && !last.loose) {
		c.samples = append(c.samples, sample{table, string(text), now, loose || last.loose})
	}
}

// repeatsFormat reports whether the batch has had a UUID or a time like this one, which a database has printed.
// The formats of those differ only in their length and in a final zero.
func (c *KeyColumn) repeatsFormat(value []byte) bool {
	if value[0] != '"' || c.Type.Class == sqlvalue.Char {
		return false
	}
	bit := uint64(1) << (len(value) % 32)
	if bytes.HasSuffix(value, []byte(`0"`)) || bytes.HasSuffix(value, []byte(`0Z"`)) {
		bit <<= 32
	}
	repeats := c.lengths&bit != 0
	c.lengths |= bit
	return repeats
}

// isSpecial reports whether a text is PostgreSQL's word for a value without digits, which goes with any format.
func isSpecial(class sqlvalue.Class, text []byte) bool {
	switch string(text) {
	case "NaN", "Infinity", "-Infinity":
		return class == sqlvalue.Decimal || class == sqlvalue.Float
	case "infinity", "-infinity":
		return class == sqlvalue.Date || class == sqlvalue.Timestamp || class == sqlvalue.Instant
	}
	return false
}

// checkSpellings compares the keys of a batch with all earlier ones. It adds their row to values if that must be stored.
func (s *sink) checkSpellings(ctx context.Context, values map[int][]byte) error {
	if changed, err := s.changedSpellings(); err != nil || len(changed) == 0 {
		return err
	}

	// Other tasks may have added to the row.
	row, err := s.session.Lock(ctx, spellingsTask)
	if err != nil {
		return err
	}
	s.spellings = map[string]spelling{}
	_ = json.Unmarshal(row.in(s.env.Task.Epoch), &s.spellings) // it starts empty

	changed, err := s.changedSpellings()
	if len(changed) > 0 {
		maps.Copy(s.spellings, changed)
		values[spellingsTask], err = json.Marshal(s.spellings)
	}
	return err
}

// changedSpellings returns the known spellings that the batch adds to.
func (s *sink) changedSpellings() (map[string]spelling, error) {
	changed := map[string]spelling{}
	for _, column := range s.decoder.sampled {
		for _, next := range column.samples {
			name := next.table + "." + column.Name
			was, known := s.spellings[name]
			now := next.spelling
			if known && next.Form != unexamined {
				now = was
				now.add(next.spelling)
			}

			if next.loose && now.isAmbiguous() && s.spellings != nil {
				if err := s.doubtSpelling(column, next, was); err != nil {
					return nil, err
				}
				break // it stays a finding if the option is removed
			}
			if !known || now != was {
				changed[name] = now
			}
		}
	}
	return changed, nil
}

func (s *sink) doubtSpelling(c *KeyColumn, at sample, earlier spelling) error {
	how := "earlier ones differ in format, such as case, padding or time zone"
	if earlier.Form == unexamined {
		how = "those from before the column's type changed may differ in format"
	}
	return s.env.Doubt(api.AcceptDifferentKey, connector.Quoting(fmt.Errorf(
		"in the key column %s.%s (%s), the source's text %.200q and %s, so rows may overwrite each other: %s; "+
			"or, once the source's keys have one format, empty the table and run `nekoq pipeline reset %s`",
		at.table, c.Name, c.Declared, at.key, how, c.Fix, s.env.Task.Pipeline)))
}
