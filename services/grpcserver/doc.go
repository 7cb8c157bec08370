// Package grpcserver is a gRPC server with its own HTTP/2 transport. It serves the code that grpc-go
// generates unchanged, and uses grpc-go's statuses, metadata and codecs. Only the transport is replaced,
// because grpc-go's took half the CPU time of a small write. Frames and headers are decoded by
// golang.org/x/net/http2.
//
// As in services/wire, one goroutine reads each connection, pooled goroutines run the handlers, and the
// responses to many requests share one system call.
//
// A Server is safe for concurrent use. The lock order is conn.mu, the mutex of the connection's
// link.Writer, stream.mu. No lock is held during a handler or a read.
//
// See RFC 9113 (HTTP/2), RFC 7541 (HPACK) and the gRPC project's "gRPC over HTTP2".
package grpcserver
