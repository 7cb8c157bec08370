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

// The syntax that package regexp lacks. ^(?!amq\.) is a common pattern.
var (
	lookaround    = regexp.MustCompile(`\(\?(<?[=!]|>)`)
	backreference = regexp.MustCompile(`\\[1-9Z]`)
)

// Pattern reports whether a name matches. It can time out, so appliers must not call it.
type Pattern func(name string) (bool, error)

// Compile parses a policy's pattern. It matches in linear time, unless its syntax needs backtracking.
func Compile(pattern string) (Pattern, error) {
	plain := backreference.ReplaceAllString(lookaround.ReplaceAllString(pattern, "(?:"), `\z`)
	switch size, err := limits.RegexpSize(plain); {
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

// Lazy returns a pattern that is compiled when it is first used.
func Lazy(pattern string) Pattern {
	compile := sync.OnceValues(func() (Pattern, error) { return Compile(pattern) })
	return func(name string) (bool, error) {
		matches, err := compile()
		if err != nil {
			return false, err
		}
		return matches(name)
	}
}
