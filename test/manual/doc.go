// Package manual tests README.md and docs/: it runs the examples and checks links, names and terms. Test code only.
//
// TestExamples runs each page against a new LocalSwitch on the default ports, in a network namespace of its own.
// It also runs all pages forward and backward, with one server, HOME and working directory, so that each page
// follows every other. A page must therefore create what it needs, and undo what it changes for all.
//
// TestExamplesOfTheRelease runs the pages of the last release in the same way, with the current binary and SDKs.
//
// The working directory starts with only a link to examples/, and DATABASE_URL names an empty PostgreSQL database.
// TEST_NEKOQ_BIN names a prebuilt binary; without it, the test builds one. To run some pages:
//
//	go test ./test/manual -run TestExamples -pages kv,jobs
//
// # Commands
//
// A fenced block marked "console" is run in the page's bash. A block marked "sh" is not: use it for other machines,
// root and other programs.
//
//   - A command begins with "$ " and continues after a trailing backslash or through a here-document.
//   - It must exit with 0, unless it ends with the comment "# fails"; then it must not.
//   - A command that ends with "&" runs in the background until the page ends. As in a terminal, its output may be
//     shown below a later command.
//   - The lines below a command must appear in its output (stdout and stderr) as whole lines, in order. Other lines
//     may be left out. Numbers, IDs, times, durations and amounts of blank space may differ, and "…" matches anything.
//   - A read-only command (see isReadOnly) is repeated until it succeeds, so it can wait for something asynchronous.
//
// # Programs
//
// A block marked "go", "python" or "ts" is run as a program of its own, without the variables of the page's bash.
//
//   - It gets the SDK's usual imports and a connected client: c and ctx in Go, client in the others.
//   - Go code is a whole program, or the body of a function that returns an error, after optional imports.
//   - The text of each comment "Output: text" must appear in its output, as for a command.
//   - With "daemon" after the language, it gets SIGTERM once it has printed that output. Otherwise it must exit with 0.
//   - With "norun", it is only compiled.
package manual
