// Package sockowner finds the user who owns the other end of a TCP connection within this machine.
//
// That is the effective user of the process that created the socket, as the caller's user namespace
// numbers it. The functions are safe for concurrent use. Only the sidecar imports it.
package sockowner

import "errors"

var (
	// ErrClosed means that the peer has closed its socket, whose owner the kernel then forgets.
	ErrClosed = errors.New("the caller has closed its socket, or is not in the agent's network namespace")
	// ErrUnmapped means that the owner could be any user from outside the caller's user namespace.
	ErrUnmapped = errors.New("the caller is the user nobody, as which all users from outside the agent's user namespace appear")
)
