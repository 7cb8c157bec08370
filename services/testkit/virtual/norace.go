//go:build !race

package virtual

func serializeTimers() (restore func()) { return func() {} }
