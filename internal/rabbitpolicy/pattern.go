package rabbitpolicy

import (
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/dlclark/regexp2"

	"nekoq/services/limits"
)

const (
	maxPatternSize = 10_000 // as measured by limits.RegexpSize
	matchTimeout   = time.Second
)

// MaxTotalCost is the Cost of all patterns that stay compiled together. They take up to about 25 MiB.
const MaxTotalCost = 100_000

// The syntax that package regexp lacks. ^(?!amq\.) is a common pattern.
var (
	lookaround    = regexp.MustCompile(`\(\?(<?[=!]|>)`)
	backreference = regexp.MustCompile(`\\[1-9Z]`)
)

// Pattern reports whether a name matches. It can time out, so appliers must not call it.
type Pattern func(name string) (bool, error)

// Compile parses a policy's pattern. It matches in linear time, unless its syntax needs backtracking.
func Compile(pattern string) (Pattern, error) {
	switch size, err := sizeOf(pattern); {
	case err != nil:
		return nil, err
	case size > maxPatternSize:
		return nil, fmt.Errorf("it expands to %d steps, over the limit of %d", size, maxPatternSize)
	}
	if linear, err := regexp.Compile(pattern); err == nil {
		return func(name string) (bool, error) { return linear.MatchString(name), nil }, nil
	}

	backtracking, err := regexp2.Compile(pattern, regexp2.RE2)
	if err != nil {
		return nil, err
	}
	backtracking.MatchTimeout = matchTimeout
	return backtracking.MatchString, nil
}

func sizeOf(pattern string) (int, error) {
	return limits.RegexpSize(backreference.ReplaceAllString(lookaround.ReplaceAllString(pattern, "(?:"), `\z`))
}

// Cost estimates the memory of a valid pattern once it is compiled, in steps.
func Cost(pattern string) int {
	size, _ := sizeOf(pattern)
	return size + 8 + len(pattern)/128 // for the matcher and the key
}

// compiled starts over when it is full. A short pattern can take megabytes, so policies do not keep theirs.
var compiled = struct {
	sync.Mutex
	patterns map[string]Pattern
	size     int
}{patterns: map[string]Pattern{}}

func compileCached(pattern string) (Pattern, error) {
	compiled.Lock()
	defer compiled.Unlock()
	if matches := compiled.patterns[pattern]; matches != nil {
		return matches, nil
	}
	matches, err := Compile(pattern)
	if err != nil {
		return nil, err
	}

	size := Cost(pattern)
	if compiled.size += size; compiled.size > MaxTotalCost {
		clear(compiled.patterns)
		compiled.size = size
	}
	compiled.patterns[pattern] = matches
	return matches, nil
}

// Match is like Compile and one call of the Pattern, but caches the compilation.
func Match(pattern, name string) (bool, error) {
	matches, err := compileCached(pattern)
	if err != nil {
		return false, err
	}
	return matches(name)
}
