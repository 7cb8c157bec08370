// Package reaper lets the program be the first process of a container, which inherits every orphan and must reap it.
package reaper

// Run returns the result of program, and meanwhile reaps orphans if this process has the PID 1. It never takes
// the exit status of a child that the program has started. Call it from the main goroutine.
func Run(program func() int) int { return run(program) }
