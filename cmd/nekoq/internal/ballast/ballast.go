// Package ballast keeps the garbage collector out of a short command.
//
// The initializers of the binary's packages allocate about 8 MB, most of it in libraries. From Go's initial heap goal
// of 4 MB, that takes three collections, and a quarter of the CPU time of a command such as "nekoq kv get". They are
// over before main could change the goal. So this package raises it with an allocation, which takes no memory because
// it is never touched.
//
// It must import nothing but os. Go initializes the first package by name whose imports are done, and only that puts
// it ahead of the libraries, which wait for net/url or text/template.
package ballast

import "os"

const size = 24 << 20

var ballast []byte

// Only the commands that scripts call in loops get it. A server, an agent and a sandbox worker derive their limits
// from the size of the heap.
func init() {
	if len(os.Args) < 2 {
		return
	}

	switch os.Args[1] {
	case "alert", "app", "area", "auth", "cluster", "config", "host", "id", "job", "kv", "lock", "mq", "pipeline", "svc":
		ballast = make([]byte, size)
	}
}

// Drop lets the next collection restore the usual goal, so that a command that keeps running stays small.
func Drop() { ballast = nil }
