package idgen

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // the zones of a template must be known on every machine alike

	"nekoq/services/errs"
)

// Limits of templates.
const (
	MaxTemplate = 256 // bytes
	MaxPad      = 64  // digits
)

// Reset specifies when the counter of a formatted sequence restarts.
type Reset string

const (
	ResetNever Reset = ""
	ResetDay   Reset = "day"
	ResetMonth Reset = "month"
	ResetYear  Reset = "year"
)

type partKind uint8

const (
	partLiteral partKind = iota
	partNumber
	partDate
	partCheck
)

type part struct {
	kind   partKind
	text   string      // the literal text or the date pattern
	width  int         // in bytes; 0 for the number, whose width varies
	fields []dateField // of a date
}

// Template is a parsed template for formatted IDs. It is immutable.
//
// A template is literal text with placeholders in braces; {{ and }} stand for literal braces.
//
//	{n} {n:8} {n:8,base=36,lower}   the number: minimum width, base 10 16 32 36 62
//	{yyyyMMdd} {yy-DDD} {HHmmss}    date: yyyy yy MM dd DDD HH mm ss SSS and - . _ / :
//	{check=luhn}                    check characters over the preceding text
//
// There must be exactly one {n}. All other parts have a fixed width, so an ID can be decoded unambiguously.
type Template struct {
	parts      []part
	zone       *time.Location
	reset      Reset
	minDigits  int
	base       uint64
	alphabet   string
	check      *checkAlgorithm
	hasDate    bool
	fixedWidth int // width of everything but the number
}

// Alphabets of the bases. Base 32 uses Crockford's; bases 10 and 36 use a prefix of digits62.
const (
	digits16 = "0123456789abcdef"
	digits32 = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
	digits62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
)

func templateError(text string, pos int, reason string, args ...any) error {
	r := fmt.Sprintf(reason, args...)
	return errs.New(errs.InvalidArgument, "template: at position %d: %s", pos+1, r).
		With(errs.Detail{Field: "template", Value: text, Limit: r, Help: "position " + strconv.Itoa(pos+1)})
}

// ParseTemplate parses a template. zone is an IANA name, or "" for UTC. With a reset, the date in the
// template must distinguish the periods.
func ParseTemplate(text, zone string, reset Reset) (*Template, error) {
	if text == "" || len(text) > MaxTemplate {
		return nil, errs.Invalid("template", text, "1 to "+strconv.Itoa(MaxTemplate)+" bytes")
	}
	loc, err := loadZone(zone)
	if err != nil {
		return nil, err
	}
	t := &Template{zone: loc, reset: reset}
	if err := t.parse(text); err != nil {
		return nil, err
	}
	if t.base == 0 {
		return nil, templateError(text, len(text), "the number {n} is missing")
	}
	return t, t.checkReset(text)
}

func loadZone(zone string) (*time.Location, error) {
	loc, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" { // Local differs from node to node
		return nil, errs.Invalid("time_zone", zone, "an IANA time zone, such as Europe/Berlin")
	}
	return loc, nil
}

func (t *Template) parse(text string) error {
	var lit strings.Builder
	flush := func() {
		if lit.Len() > 0 {
			t.add(part{kind: partLiteral, text: lit.String(), width: lit.Len()})
			lit.Reset()
		}
	}

	for i := 0; i < len(text); {
		c := text[i]
		switch {
		case c < 0x20 || c > 0x7e:
			return templateError(text, i, "an ID may contain only printable ASCII")
		case (c == '{' || c == '}') && i+1 < len(text) && text[i+1] == c:
			lit.WriteByte(c)
			i += 2
		case c == '}':
			return templateError(text, i, "unmatched closing brace; write }} for a literal brace")
		case c != '{':
			lit.WriteByte(c)
			i++
		default:
			end := strings.IndexByte(text[i:], '}')
			if end < 0 {
				return templateError(text, i, "unclosed brace; write {{ for a literal brace")
			}
			flush()
			if err := t.parsePart(text, i+1, text[i+1:i+end]); err != nil {
				return err
			}
			i += end + 1
		}
	}
	flush()
	return nil
}

func (t *Template) add(p part) {
	t.parts = append(t.parts, p)
	t.fixedWidth += p.width
}

// parsePart parses body, the text between a pair of braces. The whole template text and the offset pos
// are used in errors.
func (t *Template) parsePart(text string, pos int, body string) error {
	switch {
	case body == "":
		return templateError(text, pos, "empty braces; want n, a date such as yyyyMMdd, or check=luhn")
	case body == "n" || strings.HasPrefix(body, "n:"):
		return t.parseNumber(text, pos, strings.TrimPrefix(body[1:], ":"))
	case strings.HasPrefix(body, "check="):
		return t.parseCheck(text, pos, body[len("check="):])
	}
	return t.parseDate(text, pos, body)
}

func (t *Template) parseNumber(text string, pos int, opts string) error {
	if t.base != 0 {
		return templateError(text, pos, "a second {n}; the number may appear only once")
	}

	t.base = 10
	letterCase := ""
	for opt := range strings.SplitSeq(opts, ",") {
		base, isBase := strings.CutPrefix(opt, "base=")
		switch {
		case opt == "" && opts == "":
		case isBase:
			switch base {
			case "10", "16", "32", "36", "62":
				t.base, _ = strconv.ParseUint(base, 10, 8)
			default:
				return templateError(text, pos, "base %q; want 10, 16, 32, 36 or 62", base)
			}
		case opt == "lower" || opt == "upper":
			letterCase = opt
		default:
			n, err := strconv.Atoi(opt)
			if err != nil || n < 1 || n > MaxPad {
				return templateError(text, pos, "%q; want a width from 1 to %d, base=, lower or upper", opt, MaxPad)
			}
			t.minDigits = n
		}
	}

	switch t.base {
	case 16:
		t.alphabet = digits16
	case 32:
		t.alphabet = digits32
	default:
		t.alphabet = digits62[:t.base]
	}

	if letterCase != "" && t.base == 62 {
		return templateError(text, pos, "base 62 needs both upper-case and lower-case letters")
	}
	switch letterCase {
	case "lower":
		t.alphabet = strings.ToLower(t.alphabet)
	case "upper":
		t.alphabet = strings.ToUpper(t.alphabet)
	}

	t.add(part{kind: partNumber})
	return nil
}

func (t *Template) parseCheck(text string, pos int, name string) error {
	c, ok := checkByName(name)
	switch {
	case !ok:
		return templateError(text, pos, "check %q; want one of %s", name, checkNames())
	case t.check != nil:
		return templateError(text, pos, "a second check")
	case t.base == 0:
		return templateError(text, pos, "the check comes before {n}; it covers only what precedes it")
	case !c.alnum && t.base != 10:
		return templateError(text, pos, "%s supports only decimal digits, but the number has base %d; use mod37_2 or mod37_36", name, t.base)
	case c.alnum && t.base == 62:
		return templateError(text, pos, "%s is case-insensitive, but the number has base 62", name)
	}
	t.check = c
	t.add(part{kind: partCheck, width: c.width})
	return nil
}

// dateField is a token of a date pattern. A separator has no name, range or value.
type dateField struct {
	token, name string
	min, max    uint64
	value       func(time.Time) int // only its last len(token) digits are written
}

// dateFields lists the fields of a date pattern. A token must come before any token that is its prefix.
var dateFields = []dateField{
	{"yyyy", "year", 0, 9999, time.Time.Year},
	{"yy", "year", 0, 99, time.Time.Year},
	{"MM", "month", 1, 12, func(t time.Time) int { return int(t.Month()) }},
	{"dd", "day", 1, 31, time.Time.Day},
	{"DDD", "day_of_year", 1, 366, time.Time.YearDay},
	{"HH", "hour", 0, 23, time.Time.Hour},
	{"mm", "minute", 0, 59, time.Time.Minute},
	{"ss", "second", 0, 59, time.Time.Second},
	{"SSS", "millisecond", 0, 999, func(t time.Time) int { return t.Nanosecond() / 1e6 }},
}

const dateSeparators = "-._/:"

// firstField returns the field or separator that a date pattern starts with, if any.
func firstField(pattern string) (dateField, bool) {
	for _, f := range dateFields {
		if strings.HasPrefix(pattern, f.token) {
			return f, true
		}
	}
	return dateField{token: pattern[:1]}, strings.Contains(dateSeparators, pattern[:1])
}

func (t *Template) parseDate(text string, pos int, body string) error {
	var fields []dateField
	for rest := body; rest != ""; {
		f, ok := firstField(rest)
		if !ok {
			return templateError(text, pos+len(body)-len(rest),
				"%q is not n, check= or a date made of yyyy yy MM dd DDD HH mm ss SSS and %s", rest, dateSeparators)
		}
		fields = append(fields, f)
		rest = rest[len(f.token):]
	}
	t.hasDate = true
	t.add(part{kind: partDate, text: body, fields: fields, width: len(body)})
	return nil
}

// hasDateToken reports whether any date part contains one of the tokens.
func (t *Template) hasDateToken(tokens ...string) bool {
	for _, p := range t.parts {
		for _, f := range p.fields {
			if slices.Contains(tokens, f.token) {
				return true
			}
		}
	}
	return false
}

// checkReset rejects a reset after which IDs could repeat.
func (t *Template) checkReset(text string) error {
	year := t.hasDateToken("yyyy", "yy")
	month := t.hasDateToken("MM") || t.hasDateToken("DDD")
	day := t.hasDateToken("DDD") || (t.hasDateToken("MM") && t.hasDateToken("dd"))
	missing := ""

	switch t.reset {
	case ResetNever:
	case ResetDay:
		if !year || !day {
			missing = "year, month and day"
		}
	case ResetMonth:
		if !year || !month {
			missing = "year and month"
		}
	case ResetYear:
		if !year {
			missing = "year"
		}
	default:
		return errs.Invalid("reset", t.reset, "day, month, year or no value")
	}

	if missing != "" {
		return templateError(text, len(text), "with a reset every %s, the template must contain %s, or IDs would repeat", t.reset, missing)
	}
	return nil
}

// Period returns the number of the reset period that contains at, such as 20261121, 202611 or 2026, or 0
// without a reset. Later periods have greater numbers.
func (t *Template) Period(at time.Time) uint64 {
	at = at.In(t.zone)
	y, m, d := uint64(at.Year()), uint64(at.Month()), uint64(at.Day())
	switch t.reset {
	case ResetDay:
		return (y*100+m)*100 + d
	case ResetMonth:
		return y*100 + m
	case ResetYear:
		return y
	}
	return 0
}

// PeriodStart returns the time at which a period begins.
func (t *Template) PeriodStart(period uint64) time.Time {
	y, m, d := period, uint64(1), uint64(1)
	switch t.reset {
	case ResetDay:
		y, m, d = period/10000, period/100%100, period%100
	case ResetMonth:
		y, m = period/100, period%100
	}

	start := time.Date(int(y), time.Month(m), int(d), 0, 0, 0, 0, t.zone)
	if t.reset != ResetNever && t.Period(start) < period { // daylight saving time skipped midnight
		_, start = start.ZoneBounds()
	}
	return start
}

// AppendPacked is like Append, but prefixes the ID with its length.
func (t *Template) AppendPacked(dst []byte, n Number, at time.Time) []byte {
	var buf [128]byte
	text := t.Append(buf[:0], n, at)
	dst = binary.AppendUvarint(dst, uint64(len(text)))
	return append(dst, text...)
}

// Append formats the ID with the number n and the time at, and appends it to dst.
func (t *Template) Append(dst []byte, n Number, at time.Time) []byte {
	start := len(dst)
	if t.hasDate {
		at = at.In(t.zone)
	}
	for _, p := range t.parts {
		switch p.kind {
		case partLiteral:
			dst = append(dst, p.text...)
		case partNumber:
			dst = t.appendNumber(dst, n)
		case partDate:
			dst = appendDate(dst, p.fields, at)
		case partCheck:
			dst = append(dst, t.check.checksum(dst[start:])...)
		}
	}
	return dst
}

func (t *Template) appendNumber(dst []byte, n Number) []byte {
	var buf [128]byte
	i := len(buf)
	for n != (Number{}) || i > len(buf)-max(t.minDigits, 1) {
		var r uint64
		n, r = n.divmod(t.base)
		i--
		buf[i] = t.alphabet[r]
	}
	return append(dst, buf[i:]...)
}

func appendDate(dst []byte, fields []dateField, at time.Time) []byte {
	for _, f := range fields {
		if f.value == nil {
			dst = append(dst, f.token...)
		} else {
			dst = appendPadded(dst, f.value(at), len(f.token))
		}
	}
	return dst
}

func appendPadded(dst []byte, v, width int) []byte {
	for div := int(math.Pow10(width - 1)); div > 0; div /= 10 {
		dst = append(dst, byte('0'+v/div%10))
	}
	return dst
}
