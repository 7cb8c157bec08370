// Package link holds the protocol-independent connection handling that services/wire and
// services/grpcserver share. [Writer] combines the frames of many senders into few system calls, [Pool]
// reuses goroutines across requests, [Context] and [Sweeper] provide deadlines without a timer per
// request, and [Budget] limits buffered memory.
package link
