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

// spelling sums up the formats of some texts. For example, "2027-03-14 09:30:00.250+02" alone has the form
// "0000-00-00 00:00:00+02", the width 3 and the trait padded. Spellings are stored in the target, so the
// spelling of a text must not change between releases.
type spelling struct {
	Form     string `json:"form"`                // of the first text, with zeros for its digits
	RareForm string `json:"rare_form,omitempty"` // the same for rare dates, which Form leaves out; see trimRareDate
	Width    int    `json:"width"`               // of the first text's fraction, or of the whole text in a Char
	Traits   traits `json:"traits"`
}

// traits is a set of observations about some texts.
type traits uint8

const (
	lowerCase traits = 1 << iota
	upperCase
	padded // ends in a zero or a space that does not count
	severalWidths
	severalForms
)

func (t traits) hasAll(wanted traits) bool { return t&wanted == wanted }

// add extends a spelling by that of later texts.
func (s *spelling) add(next spelling) {
	s.Traits |= next.Traits
	s.Form = cmp.Or(s.Form, next.Form)
	s.RareForm = cmp.Or(s.RareForm, next.RareForm)

	otherForm := next.Form != "" && next.Form != s.Form
	otherRareForm := next.RareForm != "" && next.RareForm != s.RareForm
	if otherForm || otherRareForm {
		s.Traits |= severalForms
	}
	if s.Width != next.Width {
		s.Traits |= severalWidths
	}
}

// isAmbiguous reports whether two of the texts may stand for one value.
func (s *spelling) isAmbiguous() bool {
	return s.Traits.hasAll(severalForms) || // "1" and "01"
		s.Traits.hasAll(lowerCase|upperCase) || // "a" and "A" in a UUID
		s.Traits.hasAll(padded|severalWidths) // "1.5" and "1.50"
}

const digits = "0123456789"

func isAllDigits(text []byte) bool { return len(text) > 0 && len(bytes.Trim(text, digits)) == 0 }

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
	rest := bytes.TrimSuffix(text, []byte(" BC"))
	rest = trimOverflow(rest, '-', len("2006"))
	return rest, len(rest) < len(text) || hasZeroMonthOrDay(rest)
}

// hasZeroMonthOrDay reports whether a text starts like "2006-00-02" or "2006-01-00".
func hasZeroMonthOrDay(text []byte) bool {
	if len(text) < len(time.DateOnly) || text[7] != '-' {
		return false
	}
	return string(text[4:7]) == "-00" || string(text[8:10]) == "00"
}

// trimOverflow cuts the number before a separator to its usual width, unless it has leading zeros.
func trimOverflow(text []byte, separator byte, width int) []byte {
	n := bytes.IndexByte(text, separator)
	if n > width && text[0] != '0' && isAllDigits(text[:n]) {
		return text[n-width:]
	}
	return text
}

// formatOf appends the form of a text to an empty buffer. It also returns the text's width and traits.
func formatOf(form []byte, class sqlvalue.Class, text []byte) (_ []byte, width int, t traits) {
	switch class {
	case sqlvalue.Char:
		if bytes.HasSuffix(text, []byte(" ")) {
			t = padded
		}
		return form, utf8.RuneCount(text), t
	case sqlvalue.UUID:
		form, t = formatOfUUID(form, text)
		return form, 0, t
	case sqlvalue.Decimal, sqlvalue.Float:
		form, width, t = formatOfNumber(form, text)
	default:
		form, width, t = formatOfTime(form, class, text)
	}

	if !bytes.ContainsAny(text, digits) { // another word for a special value, such as "inf"
		t |= severalForms
	}
	return form, width, t
}

func formatOfUUID(form, text []byte) (_ []byte, t traits) {
	for _, c := range text {
		if isHex[c] { // one branch that follows the form is much faster than one for each kind of digit
			t |= hexCases[c]
			c = '0'
		}
		form = append(form, c)
	}
	return form, t
}

// formatOfNumber keeps the digits of an exponent in the form, because they shift the value.
func formatOfNumber(form, text []byte) (_ []byte, width int, t traits) {
	exponent := bytes.TrimLeft(text, " +-."+digits)
	mantissa := text[:len(text)-len(exponent)]
	whole, width, t := cutFraction(mantissa)

	// A sign is part of the value, but "-0" is another format of "0".
	isZero := len(bytes.Trim(mantissa, "-0.")) == 0
	if !isZero {
		whole = bytes.TrimPrefix(whole, []byte("-"))
	}

	// Without leading zeros, the length tells nothing of the format.
	if isAllDigits(whole) && whole[0] != '0' {
		whole = whole[:1]
	}

	form = appendZeroed(form, whole)
	return append(form, exponent...), width, t
}

// formatOfTime keeps the digits of an offset from UTC in the form, because they shift the value.
// It also serves dates and bit fields, which have no clock.
func formatOfTime(form []byte, class sqlvalue.Class, text []byte) (_ []byte, width int, t traits) {
	var zone []byte
	if upToHour, afterHour, hasClock := bytes.Cut(text, []byte(":")); hasClock {
		zone = bytes.TrimLeft(afterHour, ":."+digits)
		if class != sqlvalue.Time && bytes.HasSuffix(upToHour, []byte("24")) { // the next day's midnight
			form = append(form, "24"...)
		}
	}

	whole, width, t := cutFraction(text[:len(text)-len(zone)])
	form = appendZeroed(form, whole)
	return append(form, zone...), width, t
}

// cutFraction removes a point and its digits from the end of a text. width is the number of those digits.
func cutFraction(text []byte) (whole []byte, width int, t traits) {
	rest := bytes.TrimRight(text, digits)
	width = len(text) - len(rest)
	whole, hasPoint := bytes.CutSuffix(rest, []byte("."))
	if !hasPoint || width == 0 {
		return text, 0, 0
	}

	if text[len(text)-1] == '0' {
		t = padded
	}
	return whole, width, t
}

// appendZeroed appends what precedes a fraction, with a zero for each digit.
func appendZeroed(form, whole []byte) []byte {
	if len(whole) == 0 { // as in ".5": an empty form would go with any other
		return append(form, '.')
	}
	for _, c := range whole {
		if '0' <= c && c <= '9' {
			c = '0'
		}
		form = append(form, c)
	}
	return form
}

// unexamined is the form of the keys that a text column has taken. It differs from all that follow a change of its type.
const unexamined = "unexamined"

// sample is a key that has added to the spelling of its batch.
type sample struct {
	table, key string
	spelling        // of the batch up to the key
	loose      bool // see KeyColumn
}

// noteSpelling adds a key to the spelling of its column in this batch. It also takes the keys that are not loose,
// because the source's column may become text later.
func (d *Decoder) noteSpelling(table string, c *KeyColumn, value []byte, loose bool) {
	class := c.Type.Class
	if class == sqlvalue.Text && c.samples == nil {
		d.addSample(c, sample{table: table, spelling: spelling{Form: unexamined, RareForm: unexamined}})
	}

	forgetsSpelling := c.IsParsed() || class == sqlvalue.Char
	if !forgetsSpelling {
		return
	}
	if !loose && c.repeatsFormat(value) {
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
		d.addSample(c, sample{table: table, key: string(text), spelling: next, loose: loose})
		return
	}

	// A later key is kept only if it adds something.
	now := last.spelling
	now.add(next)
	firstLoose := loose && !last.loose
	if now != last.spelling || firstLoose {
		d.addSample(c, sample{table: table, key: string(text), spelling: now, loose: loose || last.loose})
	}
}

func (d *Decoder) addSample(c *KeyColumn, s sample) {
	if c.samples == nil {
		d.sampled = append(d.sampled, c)
	}
	c.samples = append(c.samples, s)
}

// repeatsFormat reports whether the batch has had a UUID or a time like this one, which a database has printed.
// The formats of those differ only in their length and in a final zero.
func (c *KeyColumn) repeatsFormat(value []byte) bool {
	if value[0] != '"' || c.Type.Class == sqlvalue.Char {
		return false
	}

	// c.lengths has a bit for each length seen: the upper half for values with a final zero, the lower for the others.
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
	if err != nil || len(changed) == 0 {
		return err
	}
	maps.Copy(s.spellings, changed)
	values[spellingsTask], err = json.Marshal(s.spellings)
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

			hasReadRow := s.spellings != nil // otherwise checkSpellings reads it, and asks again
			if hasReadRow && next.loose && now.isAmbiguous() {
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

// doubtSpelling reports the key that has made the spelling of a column ambiguous.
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
