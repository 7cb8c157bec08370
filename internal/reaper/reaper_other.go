//go:build !linux

package reaper

func run(program func() int) int { return program() }
