// Package lazyregexp compiles regular expressions on first use. The server and the CLI are one binary, so every
// command would otherwise wait for the expressions of all packages. One with a count, such as {1,255}, or with a
// Unicode class can take a millisecond.
package lazyregexp

import (
	"regexp"
	"sync"
)

// New returns a function that returns the compiled expression. That function panics if the pattern is invalid.
func New(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
