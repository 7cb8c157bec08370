package config

import (
	"bytes"
	"regexp"
	"strconv"
)

// masker replaces a secret by a stand-in with the same syntax. The stand-in keeps the punctuation, which is what
// breaks a document, and none of the letters and digits.
//
// Whether a change is accepted tells its author something. With the secret itself, a document with duplicate
// keys or with aliases would confirm a guess.
type masker struct {
	isVariant bool // selects other stand-ins, so that a comparison shows where the secrets are
	words     int  // stand-ins so far
}

// maskedToken matches a backslash with what it escapes, or a word.
var maskedToken = regexp.MustCompile(`\\(?:\\|u[[:xdigit:]]{4}|[\pL\pN])|[\pL\pN]+`)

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
	case "true", "false", "null", `\\`:
		return token
	case `\b`, `\f`, `\n`, `\r`, `\t`:
		return []byte(`\n`)
	}

	switch {
	case token[0] == '\\' && len(token) == len(`\u0000`):
		return []byte(`\n`)
	case token[0] == '\\':
		return []byte(`\q`) // no format has this escape
	case len(bytes.Trim(token, "0123456789")) == 0:
		return m.number(token)
	}

	m.words++
	if m.isVariant {
		return []byte("v" + strconv.Itoa(m.words))
	}
	return []byte("w" + strconv.Itoa(m.words))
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
