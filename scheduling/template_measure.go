package scheduling

import (
	"fmt"
	"strings"
	"unicode"
)

// Package template recurses for each level of nesting, and builds its whole tree before the limits on
// commands can be checked. So a template is measured before it is parsed.
const (
	maxBlockDepth = 1000 // each "else if" is a level too
	maxParenDepth = 100

	actionByteCost = 128 // bytes of memory for one byte between {{ and }}
)

// measureTemplate checks the nesting of a template, and estimates the memory for compiling it. Where it
// reads a text differently from package template, the text has a syntax error, at which parsing stops.
func measureTemplate(source string) (bytes int, err error) {
	var open []int // the depths outside the open blocks
	depth := 0
	for {
		_, action, found := strings.Cut(source, "{{")
		if !found {
			return bytes, nil
		}
		action = strings.TrimLeft(action, "- \t\r\n")
		if comment, isComment := strings.CutPrefix(action, "/*"); isComment {
			_, source, _ = strings.Cut(comment, "*/")
			continue
		}

		switch firstWord(action) {
		case "if", "with", "range", "block", "define":
			open = append(open, depth)
			depth++
		case "else":
			depth++
		case "end":
			if last := len(open) - 1; last >= 0 {
				depth, open = open[last], open[:last]
			}
		}
		if depth > maxBlockDepth {
			return 0, fmt.Errorf("if, else, with and range exceed the limit of %d levels of nesting; use a simpler template", maxBlockDepth)
		}

		if source, err = skipAction(action); err != nil {
			return 0, err
		}
		bytes += (len("{{") + len(action) - len(source)) * actionByteCost
	}
}

func firstWord(s string) string {
	return s[:len(s)-len(strings.TrimLeftFunc(s, unicode.IsLetter))]
}

// skipAction returns what follows the }} that ends an action.
func skipAction(s string) (rest string, err error) {
	var quote byte // the delimiter of the open string literal, or 0
	for i, depth := 0, 0; i < len(s); i++ {
		switch c := s[i]; {
		case quote != 0:
			if c == quote {
				quote = 0
			} else if c == '\\' && quote != '`' {
				i++
			}
		case c == '"' || c == '\'' || c == '`':
			quote = c
		case c == '(':
			if depth++; depth > maxParenDepth {
				return "", fmt.Errorf("parentheses exceed the limit of %d levels of nesting; use variables instead", maxParenDepth)
			}
		case c == ')':
			depth = max(depth-1, 0)
		case strings.HasPrefix(s[i:], "}}"):
			return s[i+2:], nil
		}
	}
	return "", nil
}
