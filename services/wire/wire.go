// Package wire implements the RPC protocol of the client port and of calls between nodes. It multiplexes
// and pipelines requests and streams over one connection.
//
// The package provides framing (described in frame.go), flow control, keepalive and limits, and does not
// interpret payloads. The Go SDK imports it, so it must have few dependencies.
//
// A Server, a Conn and a Mux that is being served are safe for concurrent use. A Stream is read by one goroutine.
//
// Lock order: serverConn.mu or Conn.mu; then call.mu or Stream.mu; then the mutex of the
// link.Writer. No lock is held during network I/O or while a handler runs.
package wire

import "context"

// Method identifies an RPC. Numbers are only ever added. The ranges begin at 0x0001 (system), 0x0100
// (numgen), 0x0200 (warehouse), 0x0300 (naming), 0x0400 (scheduling), 0x0500 (mq), 0x0600 (access),
// 0x0700 (audit) and 0x0f00 (calls between nodes, on the cluster port only).
type Method uint16

// Unary handles a request with a single response. req is valid until the handler returns. The response
// may be appended to dst, a pooled buffer.
//
// ctx carries the client's deadline, auth.Principal and command.RequestID. It is canceled when the client
// cancels or disconnects, and when the handler returns. An *errs.Error reaches the client with its code,
// message and details. Other errors are converted by errs.From, usually to "internal".
type Unary func(ctx context.Context, req, dst []byte) ([]byte, error)

// Streaming handles a request by sending any number of messages. send blocks for flow control, does not
// retain msg, and must not be called concurrently.
type Streaming func(ctx context.Context, req []byte, send func(msg []byte) error) error
