package config

import (
	"bytes"
	"regexp"
	"strconv"
)

// masker replaces a secret by a stand-in with the same syntax. The stand-in keeps the punctuation, which is what
// breaks a document, and the notation of numbers and times, but no other letters and digits.
//
// Whether a change is accepted tells its author something. With the secret itself, a document with duplicate
// keys or with aliases would confirm a guess.
type masker struct {
	isVariant bool // selects other stand-ins, so that a comparison shows where the secrets are
	words     int  // stand-ins so far
}

// Tokens whose letters are syntax. As words, they would be invalid outside a string.
const (
	radixPattern    = `0x[[:xdigit:]]+(?:_[[:xdigit:]]+)*|0o[0-7]+(?:_[0-7]+)*|0b[01]+(?:_[01]+)*`
	exponentPattern = `(\d+)[eE][+-]?\d+`
	timePattern     = `\d{4}-\d\d-\d\d[Tt ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?[Zz]?`
)

const escapePattern = `\\(?:\\|u[[:xdigit:]]{4}|U[[:xdigit:]]{8}|x[[:xdigit:]]{2}|[\pL\pN])`

var (
	// maskedToken matches a backslash with what it escapes, a number or time with letters, or a word.
	maskedToken = regexp.MustCompile(escapePattern + `|(?:` + radixPattern + `|` + exponentPattern + `|` + timePattern + `)\b|[\pL\pN]+`)

	radixToken    = regexp.MustCompile(`^(?:` + radixPattern + `)$`)
	exponentToken = regexp.MustCompile(`^` + exponentPattern + `$`)
	timeToken     = regexp.MustCompile(`^` + timePattern + `$`)
	digitRun      = regexp.MustCompile(`\d+`)
)

// mask returns the stand-in for a secret. Equal words get equal stand-ins, but only within one secret.
func (m *masker) mask(secret []byte) []byte {
	standIns := map[string][]byte{}
	return maskedToken.ReplaceAllFunc(secret, func(token []byte) []byte {
		if standIns[string(token)] == nil {
			standIns[string(token)] = m.standIn(token)
		}
		return standIns[string(token)]
	})
}

func (m *masker) standIn(token []byte) []byte {
	switch string(token) {
	case "true", "false", "null": // they stay valid outside a string, but cannot be told apart
		return strconv.AppendBool(nil, !m.isVariant)
	}

	switch {
	case token[0] == '\\':
		return escapeStandIn(token)
	case len(bytes.Trim(token, "0123456789")) == 0:
		return m.number(token)
	case radixToken.Match(token):
		return append([]byte("0x"), m.number([]byte("1"))...)
	case exponentToken.Match(token):
		mantissa := exponentToken.FindSubmatch(token)[1]
		return append(m.number(mantissa), "e1"...)
	case timeToken.Match(token):
		return digitRun.ReplaceAllFunc(token, m.number)
	}

	m.words++
	if m.isVariant {
		return []byte("v" + strconv.Itoa(m.words))
	}
	return []byte("w" + strconv.Itoa(m.words))
}

// escapeStandIn returns an escape that is valid in the same formats as the given one.
func escapeStandIn(escape []byte) []byte {
	switch string(escape) {
	case `\\`:
		return escape
	case `\b`, `\f`, `\n`, `\r`, `\t`:
		return []byte(`\n`)
	case `\0`, `\a`, `\e`, `\v`, `\L`, `\N`, `\P`:
		return []byte(`\a`)
	}

	hasDigits := len(escape) > len(`\u`)
	switch {
	case hasDigits && escape[1] == 'u':
		return []byte(`\n`)
	case hasDigits && escape[1] == 'U':
		return []byte(`\U0000000a`)
	case hasDigits && escape[1] == 'x':
		return []byte(`\x0a`)
	}
	return []byte(`\q`) // no format has this escape
}

// number keeps the length and a leading zero. Its digits are valid in every field of a date or time.
func (m *masker) number(digits []byte) []byte {
	standIn := bytes.Repeat([]byte("1"), len(digits))
	if len(digits) > 1 && digits[0] == '0' {
		standIn[0] = '0'
	}
	if m.isVariant {
		standIn[len(standIn)-1] = '2'
	}
	return standIn
}
