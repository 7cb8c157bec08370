package change

import (
	"encoding/json"

	"nekoq/pipelines/internal/rawjson"
)

// scanner splits and validates JSON objects in one pass. After a syntax error it is at the end of
// its data and has failed.
type scanner struct {
	data   []byte
	at     int
	failed bool
}

func (s *scanner) fail() { s.at, s.failed = len(s.data), true }

// finished reports whether all of the data was read and valid.
func (s *scanner) finished() bool {
	s.peek()
	return !s.failed && s.at == len(s.data)
}

// peek skips white space and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.data); s.at++ {
		if c := s.data[s.at]; c > ' ' || !isSpace(c) {
			return c
		}
	}
	return 0
}

func isSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

func (s *scanner) take(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

func (s *scanner) literal(word string) (found bool) {
	s.peek()
	s.at, found = rawjson.ScanWord(s.data, s.at, word)
	return found
}

// member moves to the value of an object's first or next member, or past the object's end.
func (s *scanner) member(first bool) (name []byte, more bool) {
	if first && !s.take('{') {
		s.fail()
	}
	if s.take('}') {
		return nil, false
	}
	if (!first && !s.take(',')) || s.peek() != '"' {
		s.fail()
		return nil, false
	}

	start := s.at
	escaped := s.skipString()
	quoted := s.data[start:s.at]
	if !s.take(':') {
		s.fail()
		return nil, false
	}
	if !escaped {
		return quoted[1 : len(quoted)-1], true
	}
	name, err := Text(quoted)
	if err != nil {
		s.fail()
	}
	return name, err == nil
}

// value returns the next value.
func (s *scanner) value() []byte {
	c := s.peek()
	start := s.at
	switch {
	case c == '"':
		s.skipString()
	case c == '-' || ('0' <= c && c <= '9'):
		s.skipNumber()
	case c == '{' || c == '[':
		s.skipNested()
		if !json.Valid(s.data[start:s.at]) {
			s.fail()
		}
	case !s.literal("null") && !s.literal("true") && !s.literal("false"):
		s.fail()
	}
	return s.data[start:s.at]
}

func (s *scanner) skipString() (escaped bool) {
	data := s.data
	for i := rawjson.IndexSpecial(data, s.at+1); i < len(data); i = rawjson.IndexSpecial(data, i+1) {
		if data[i] == '"' {
			s.at = i + 1
			return escaped
		}
		_, size := rawjson.Unescape(data[i:])
		if size == 0 {
			break
		}
		i, escaped = i+size-1, true
	}
	s.fail()
	return false
}

func (s *scanner) skipNumber() {
	end, ok := rawjson.ScanNumber(s.data, s.at)
	s.at = end
	if !ok {
		s.fail()
	}
}

// skipNested moves past the bracket that matches the current one, without validating what is between.
func (s *scanner) skipNested() {
	for depth := 0; s.at < len(s.data); {
		switch s.data[s.at] {
		case '"':
			s.skipString()
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		s.at++
		if depth == 0 {
			return
		}
	}
}
