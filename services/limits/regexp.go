package limits

import (
	"fmt"
	"regexp/syntax"
)

// maxRegexpBytes bounds the text of a regular expression, and with it the cost of parsing it.
const maxRegexpBytes = 16 << 10

// RegexpSize estimates the number of instructions of a regular expression without compiling it. A short
// text can have millions, since a counted repetition copies its operand. Large character classes
// and many groups count as further instructions, so that the result also bounds the memory.
func RegexpSize(expr string) (int, error) {
	if len(expr) > maxRegexpBytes {
		return 0, fmt.Errorf("a regular expression has %d bytes; the limit is %d", len(expr), maxRegexpBytes)
	}
	re, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return 0, err
	}

	// The matcher may run a thread for each instruction, and each thread has room for all groups.
	return regexpSize(re) * (1 + re.MaxCap()/32), nil
}

func regexpSize(re *syntax.Regexp) int {
	size := 1
	for _, sub := range re.Sub {
		size += regexpSize(sub)
	}

	switch re.Op {
	case syntax.OpLiteral:
		size += len(re.Rune)
	case syntax.OpCharClass:
		size += len(re.Rune) / 64
	case syntax.OpRepeat:
		size *= max(re.Min, re.Max, 1) // the parser bounds the product of nested counts
	}
	return size
}
