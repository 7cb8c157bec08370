// Package memory keeps a node within the memory limit of its process.
//
// Detect finds the limit, from which the default budgets are derived. A Budget limits the total memory
// for decoded request bodies and responses. Each listener puts an Account into a request's context, and
// code that is about to build a large value calls Reserve first. In a context without an Account, nothing
// is counted.
//
// Everything except Scratch is safe for concurrent use.
package memory
