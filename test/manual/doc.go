// Package manual tests README.md and docs/: it runs the examples and checks sizes, links and terms. Test code only.
//
// TestExamples runs all pages in order against one LocalSwitch on the default ports, in a network namespace of its
// own. Each page has one bash, an empty HOME and a working directory with only a link to examples/.
// TEST_NEKOQ_BIN names a prebuilt binary; without it, the test builds one. To run one page:
//
//	go test ./test/manual -run TestExamples/kv
//
// TestPipelinesGuide runs docs/pipelines.md, with a LocalSwitch and a PostgreSQL server of its own.
//
// # Writing examples
//
// A fenced block marked "console" is run. A block marked "sh" is not: use it for other machines, root and other
// programs. A block marked "go" is compiled if it has a package clause.
//
//   - A command begins with "$ " and continues after a trailing backslash or through a here-document.
//   - It must exit with 0, unless it ends with the comment "# fails"; then it must not.
//   - A command that ends with "&" runs in the background until the page ends. As in a terminal, its output may be
//     shown below a later command.
//   - The lines below a command must appear in its output (stdout and stderr) as whole lines, in order. Other lines
//     may be left out. Numbers, IDs, times, durations and amounts of blank space may differ, and "…" matches anything.
//   - A read-only command (see isReadOnly) is repeated until it succeeds, so it can wait for something asynchronous.
package manual
